// Resolves the connection settings as the CLI does: options first, then environment variables, then the context.

import { CoracleError } from "./errors.js";
import { checkOptions, type OptionNames } from "./options.js";
import { readToml } from "./toml.js";

const DEFAULT_ENDPOINT = "http://127.0.0.1:7401";
const DEFAULT_TIMEOUT_MS = 10_000;
const ENDPOINT = /^https?:\/\/(\[[\da-fA-F:.]+\]|[\w.-]+)(?::(\d{1,5}))?$/;

/**
 * Connection options. In Node.js, omitted values come from CORACLE_ENDPOINTS, CORACLE_TOKEN and CORACLE_CA, or from the
 * CLI context.
 */
export interface Options {
  endpoints?: string | readonly string[];
  token?: string;
  /** The path or contents of the cluster's ca.crt. Browsers use their own trust store instead. */
  ca?: string;
  /** The CLI context to use instead of the selected context. CORACLE_ENDPOINTS must not name another cluster. */
  context?: string;
  /** The timeout of a call, including retries but excluding `waitMs`. The default is 10 seconds. */
  timeoutMs?: number;
  /**
   * How large integers in results and events are decoded. By default, an integer becomes a bigint if a number would
   * alter it. With `true`, every integer beyond 2^53 becomes a bigint. With `false`, such integers are rounded.
   */
  bigInts?: boolean;
  /** A custom `fetch` for all requests. It must be configured to trust the cluster's certificate. */
  fetch?: typeof fetch;
}

const OPTIONS: OptionNames<Options> = {
  endpoints: true,
  token: true,
  ca: true,
  context: true,
  timeoutMs: true,
  bigInts: true,
  fetch: true,
};

export interface Settings {
  endpoints: string[];
  token: string;
  ca: string | undefined;
  timeoutMs: number;
  bigInts: boolean | undefined;
  /** True in a browser, which limits the number of connections per host. */
  isBrowser: boolean;
  /** If undefined, `node:http` and `node:https` are used, because Node.js's `fetch` accepts no CA certificate. */
  fetch: typeof fetch | undefined;
}

interface Context {
  name?: string;
  endpoints?: string[];
  token?: string;
  authority?: string;
}

export function isEndpoint(text: string): boolean {
  return ENDPOINT.test(text) && URL.canParse(text);
}

/** Returns true for `localhost` and loopback addresses. Other names are not resolved, because answers can change. */
export function isLoopback(url: string): boolean {
  return URL.canParse(url) && /^(localhost|127\.\d+\.\d+\.\d+|\[::1\])$/.test(new URL(url).hostname);
}

/** Returns an endpoint's host and port. The scheme is omitted, because a node serves HTTP and HTTPS on one port. */
function addressOf(url: string): string | undefined {
  if (!URL.canParse(url)) return undefined;
  const { protocol, hostname, port } = new URL(url);
  return `${hostname === "localhost" ? "127.0.0.1" : hostname}:${port || (protocol === "https:" ? 443 : 80)}`;
}

function settingsError(message: string): CoracleError {
  return new CoracleError(message, "settings");
}

export function findSettings(options: Options): Settings {
  checkOptions("a client", options, OPTIONS, settingsError);
  // Modules are loaded with `getBuiltinModule`, so that browser bundlers see no Node.js imports.
  const isNode = typeof globalThis.process?.getBuiltinModule === "function";
  const variable = (name: string) => (isNode ? trimmed(process.env[name]) : "");
  // A value that is empty by mistake must not fall back to the context, whose token may be that of an admin.
  for (const option of ["endpoints", "token", "context"] as const) {
    if (options[option]?.length === 0) throw settingsError(`the option \`${option}\` is empty; set a value, or omit it`);
  }
  if (isNode && !options.token && process.env.CORACLE_TOKEN !== undefined && !variable("CORACLE_TOKEN")) {
    throw settingsError("CORACLE_TOKEN is empty; set it to a token, or unset it");
  }
  const context = isNode ? findContext(options.context || variable("CORACLE_CONTEXT")) : {};
  const given = options.endpoints?.length ? options.endpoints : variable("CORACLE_ENDPOINTS");
  const urls = given || context.endpoints || (isNode ? DEFAULT_ENDPOINT : undefined);
  if (!urls) {
    throw settingsError("no CLI context is available outside Node.js; set the options `endpoints` and `token`");
  }
  const endpoints = (typeof urls === "string" ? urls.split(",") : urls).map((url) => url.trim().replace(/\/$/, ""));
  const ca = options.ca || variable("CORACLE_CA") || context.authority;
  const givenToken = options.token || variable("CORACLE_TOKEN");
  const settings = {
    endpoints: [...new Set(endpoints)],
    token: trimmed(givenToken || context.token),
    ca: isNode && ca ? certificate(ca) : undefined,
    timeoutMs: options.timeoutMs ?? DEFAULT_TIMEOUT_MS,
    bigInts: options.bigInts,
    isBrowser: !isNode && "location" in globalThis,
    fetch: options.fetch ?? (isNode ? undefined : fetch),
  };
  if (!(settings.timeoutMs > 0)) throw settingsError(`timeoutMs is ${settings.timeoutMs}; expected a number above 0`);
  if (!/^[!-~]*$/.test(settings.token)) throw settingsError("the token contains invalid characters; copy it again");
  for (const url of settings.endpoints) {
    if (!isEndpoint(url)) {
      // Redact the text before an @, which may contain a password.
      const shown = JSON.stringify(url.replace(/^.*@/s, "...@"));
      throw settingsError(`${shown} is not an endpoint; expected http://HOST:PORT or https://HOST:PORT`);
    }
    const isKnown = context.endpoints?.map(addressOf).includes(addressOf(url));
    if (options.context && !options.endpoints?.length && !isKnown) {
      throw settingsError(
        `CORACLE_ENDPOINTS names ${url}, which is not a known address of the context ${context.name}; ` +
          "unset CORACLE_ENDPOINTS to use that context",
      );
    }
    if (url.startsWith("https:") && !settings.ca && !settings.fetch) {
      throw settingsError(`${url} cannot be trusted without the certificate of its cluster; set CORACLE_CA to ca.crt`);
    }
    if (settings.token && url.startsWith("http:") && !isLoopback(url)) {
      throw settingsError(
        `a token is never sent to ${url}, because plain HTTP to another machine is not encrypted; ` +
          "use https:// and the cluster's ca.crt",
      );
    }
    if (settings.token && !givenToken && !isKnown) {
      throw settingsError(
        `${url} is not a known address of the context ${context.name}, so its token is not sent there; ` +
          "pass a token, set CORACLE_TOKEN, or use another context",
      );
    }
  }
  return settings;
}

/** Removes surrounding whitespace and zero-width spaces, which values copied from files often have. */
function trimmed(value = ""): string {
  return value.replace(/^[\s\u200b]+|[\s\u200b]+$/g, "");
}

/** Reads a UTF-8, UTF-16 or UTF-32 file, and normalizes line endings (docs/reference/configuration.md). */
function readTextFile(file: string): string {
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
    const text = isText ? ca : readTextFile(ca);
    new (process.getBuiltinModule("node:crypto").X509Certificate)(text);
    return text;
  } catch (error) {
    throw settingsError(`cannot read ${isText ? "the certificate" : ca}: ${error}; expected the cluster's ca.crt`);
  }
}

function findContext(wanted: string | undefined): Context {
  const { CORACLE_CONTEXTS, XDG_CONFIG_HOME, HOME } = process.env;
  const directory = XDG_CONFIG_HOME || (HOME && `${HOME}/.config`);
  const file = trimmed(CORACLE_CONTEXTS) || (directory && `${directory}/coracle/contexts.toml`) || "";
  let known = new Map<string, string[]>();
  try {
    if (file) known = readToml(readTextFile(file));
  } catch (error) {
    if ((error as { code?: string }).code !== "ENOENT") throw settingsError(`cannot read ${file}: ${error}`);
  }
  const name = wanted || known.get("selected")?.[0];
  if (!name) return {};
  const field = (key: string) => known.get(`contexts\n${name}\n${key}`) ?? [];
  const [endpoints, [token], [authority]] = [field("endpoints"), field("token"), field("authority")];
  if (endpoints.length === 0) {
    throw settingsError(`there is no context ${name} with endpoints; see \`coracle context list\``);
  }
  return {
    name,
    endpoints: [...endpoints, ...cachedMembers(file, `${endpoints.join(",")} ${token ?? ""}`)],
    token,
    authority,
  };
}

/** Returns the member endpoints that the CLI has cached for a context. */
function cachedMembers(file: string, cluster: string): string[] {
  const path = process.getBuiltinModule("node:path");
  const digest = process.getBuiltinModule("node:crypto").createHash("sha256").update(cluster).digest("hex");
  const { dir, name } = path.parse(file);
  try {
    return readTextFile(path.join(dir, `${name}.members`, digest))
      .split(/\s+/)
      .filter(isEndpoint);
  } catch {
    return [];
  }
}
