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
  /** The time for a call with all its attempts, without its waits. 10 seconds by default. */
  timeoutMs?: number;
  /**
   * Results and events have a bigint for each integer that a number would alter. With `true` they have one for each
   * integer beyond 2^53, and with `false` they are rounded.
   */
  bigInts?: boolean;
  /** Makes the requests, and then has to trust the cluster's certificate itself. */
  fetch?: typeof fetch;
}

export interface Settings {
  endpoints: string[];
  token: string;
  ca: string | undefined;
  timeoutMs: number;
  bigInts: boolean | undefined;
  /** A browser has few connections for a host. */
  isBrowser: boolean;
  /** Without this, the modules of Node.js are used, whose `fetch` cannot be given a certificate. */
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
  const variable = (name: string) => (isNode ? trimmed(process.env[name]) : "");
  const context = isNode ? findContext(options.context || variable("CORACLE_CONTEXT")) : {};
  const given = options.endpoints?.length ? options.endpoints : variable("CORACLE_ENDPOINTS");
  const urls = given || context.endpoints || (isNode ? DEFAULT_ENDPOINT : undefined);
  if (!urls) throw wrong("no CLI context is available outside Node.js; set the options `endpoints` and `token`");
  const endpoints = (typeof urls === "string" ? urls.split(",") : urls).map((it) => it.trim().replace(/\/$/, ""));
  const ca = options.ca || variable("CORACLE_CA") || context.authority;
  const settings = {
    endpoints: [...new Set(endpoints)],
    token: trimmed(options.token || variable("CORACLE_TOKEN") || context.token),
    ca: isNode && ca ? certificate(ca) : undefined,
    timeoutMs: options.timeoutMs ?? DEFAULT_TIMEOUT_MS,
    bigInts: options.bigInts,
    isBrowser: !isNode && "location" in globalThis,
    fetch: options.fetch ?? (isNode ? undefined : fetch),
  };
  if (!(settings.timeoutMs > 0)) throw wrong(`timeoutMs is ${settings.timeoutMs}; expected a number above 0`);
  if (!/^[!-~]*$/.test(settings.token)) throw wrong("the token contains invalid characters; copy it again");
  for (const url of settings.endpoints) {
    if (!isEndpoint(url)) {
      // A password may stand before an @.
      const shown = JSON.stringify(url.replace(/^.*@/s, "...@"));
      throw wrong(`${shown} is not an endpoint; expected http://HOST:PORT or https://HOST:PORT`);
    }
    if (url.startsWith("https:") && !settings.ca && !settings.fetch) {
      throw wrong(`${url} cannot be trusted without the certificate of its cluster; set CORACLE_CA to ca.crt`);
    }
  }
  return settings;
}

/** Without what a value brings along from the file that it was in. */
function trimmed(value = ""): string {
  return value.replace(/^[\s\u200b]+|[\s\u200b]+$/g, "");
}

/** Text as people save it (docs/reference/configuration.md). */
function read(file: string): string {
  const bytes = process.getBuiltinModule("node:fs").readFileSync(file);
  const isBigEndian = bytes[0] === 0 || bytes[0] === 0xfe;
  let text = "";
  if (bytes.length % 4 === 0 && bytes.length > 0 && bytes.readUInt16LE(isBigEndian ? 0 : 2) === 0) {
    if (isBigEndian) bytes.swap32();
    for (let at = 0; at < bytes.length; at += 4) text += String.fromCodePoint(bytes.readUInt32LE(at));
  } else if (isBigEndian || bytes[0] === 0xff || bytes[1] === 0) {
    text = (isBigEndian ? bytes.swap16() : bytes).toString("utf16le");
  } else {
    text = bytes.toString();
  }
  return text.replace(/[ \t]*(\r\n?|\n)/g, "\n").replaceAll("\ufeff", "");
}

function certificate(ca: string): string {
  const isText = ca.includes("-----BEGIN");
  try {
    const text = isText ? ca : read(ca);
    new (process.getBuiltinModule("node:crypto").X509Certificate)(text);
    return text;
  } catch (error) {
    throw wrong(`cannot read ${isText ? "the certificate" : ca}: ${error}; expected the cluster's ca.crt`);
  }
}

function findContext(wanted: string | undefined): Context {
  const { CORACLE_CONTEXTS, XDG_CONFIG_HOME, HOME } = process.env;
  const folder = XDG_CONFIG_HOME || (HOME && `${HOME}/.config`);
  const file = trimmed(CORACLE_CONTEXTS) || (folder && `${folder}/coracle/contexts.toml`) || "";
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

/** The members that the command line has found through a context. */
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
