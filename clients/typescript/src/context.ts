// Finds the cluster as the command line does: options, then variables, then the context.

import { CoracleError } from "./errors.js";
import { readToml } from "./toml.js";

const DEFAULT_ENDPOINT = "http://127.0.0.1:7401";
const DEFAULT_TIMEOUT_MS = 10_000;
const ENDPOINT = /^https?:\/\/(\[[\da-fA-F:.]+\]|[\w.-]+)(?::(\d{1,5}))?$/;

/** In Node.js, what is not given comes from CORACLE_ENDPOINTS, CORACLE_TOKEN and CORACLE_CA, or from the context. */
export interface Options {
  endpoints?: string | readonly string[];
  token?: string;
  /** The file ca.crt, or its text. A browser trusts what its user has installed instead. */
  ca?: string;
  /** The name of another context than the selected one. */
  context?: string;
  /** For a call with all its attempts, without its waits. 10 seconds by default. */
  timeoutMs?: number;
  /** Makes the requests, and then has to trust the cluster's certificate itself. */
  fetch?: typeof fetch;
}

export interface Settings {
  endpoints: string[];
  token: string;
  ca: string | undefined;
  timeoutMs: number;
  /** None: the modules of Node.js, whose `fetch` cannot be given a certificate. */
  fetch: typeof fetch | undefined;
}

interface Context {
  endpoints?: string[];
  token?: string;
  authority?: string;
}

export function isEndpoint(text: string): boolean {
  return ENDPOINT.test(text) && URL.canParse(text);
}

function wrong(message: string): CoracleError {
  return new CoracleError(message, "settings");
}

export function findSettings(options: Options): Settings {
  // Modules are asked for by this function, so that a bundler for browsers sees no import.
  const isNode = typeof globalThis.process?.getBuiltinModule === "function";
  const variables = isNode ? process.env : {};
  const context = isNode ? findContext(options.context || variables.CORACLE_CONTEXT) : {};
  const given = options.endpoints?.length ? options.endpoints : variables.CORACLE_ENDPOINTS;
  const urls = given || context.endpoints || (isNode ? DEFAULT_ENDPOINT : undefined);
  if (!urls) throw wrong("there is no context here; give `endpoints` and `token`");
  const trimmed = (typeof urls === "string" ? urls.split(",") : urls).map((it) => it.trim().replace(/\/$/, ""));
  const ca = options.ca || variables.CORACLE_CA || context.authority;
  const settings = {
    endpoints: [...new Set(trimmed)],
    token: (options.token || variables.CORACLE_TOKEN || context.token || "").trim(),
    ca: isNode && ca ? certificate(ca) : undefined,
    timeoutMs: options.timeoutMs ?? DEFAULT_TIMEOUT_MS,
    fetch: options.fetch ?? (isNode ? undefined : fetch),
  };
  if (!(settings.timeoutMs > 0)) throw wrong(`timeoutMs is ${settings.timeoutMs}; want a number above 0`);
  if (!/^[!-~]*$/.test(settings.token)) throw wrong("the token has characters that no token has; copy it again");
  for (const url of settings.endpoints) {
    if (!isEndpoint(url)) {
      throw wrong(`${JSON.stringify(url)} is not an endpoint; want http://HOST:PORT or https://HOST:PORT`);
    }
    if (url.startsWith("https:") && !settings.ca && !settings.fetch) {
      throw wrong(`${url} cannot be trusted without the certificate of its cluster; set CORACLE_CA to ca.crt`);
    }
  }
  return settings;
}

function read(file: string): string {
  return new TextDecoder().decode(process.getBuiltinModule("node:fs").readFileSync(file));
}

function certificate(ca: string): string {
  const isText = ca.includes("-----BEGIN");
  try {
    const text = isText ? ca : read(ca);
    new (process.getBuiltinModule("node:crypto").X509Certificate)(text);
    return text;
  } catch (error) {
    throw wrong(`cannot read ${isText ? "the certificate" : ca}: ${error}; want ca.crt of the cluster`);
  }
}

function findContext(wanted: string | undefined): Context {
  const { CORACLE_CONTEXTS, XDG_CONFIG_HOME, HOME } = process.env;
  const folder = XDG_CONFIG_HOME || (HOME && `${HOME}/.config`);
  const file = CORACLE_CONTEXTS || (folder && `${folder}/coracle/contexts.toml`) || "";
  let known = new Map<string, string[]>();
  try {
    if (file) known = readToml(read(file));
  } catch (error) {
    if ((error as { code?: string }).code !== "ENOENT") throw wrong(`cannot read ${file}: ${error}`);
  }
  const name = wanted || known.get("selected")?.[0];
  if (!name) return {};
  const field = (key: string) => known.get(`contexts\n${name}\n${key}`) ?? [];
  const [endpoints, [token], [authority]] = [field("endpoints"), field("token"), field("authority")];
  if (endpoints.length === 0) throw wrong(`there is no context ${name} with endpoints; see \`coracle context list\``);
  return { endpoints: [...endpoints, ...members(file, `${endpoints.join(",")} ${token ?? ""}`)], token, authority };
}

/** Those that the command line has found through a context. */
function members(file: string, cluster: string): string[] {
  const path = process.getBuiltinModule("node:path");
  const digest = process.getBuiltinModule("node:crypto").createHash("sha256").update(cluster).digest("hex");
  const { dir, name } = path.parse(file);
  try {
    return read(path.join(dir, `${name}.members`, digest))
      .split(/\s+/)
      .filter(isEndpoint);
  } catch {
    return [];
  }
}
