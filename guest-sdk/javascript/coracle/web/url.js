// `URL`, as in the URL Standard.

import { hostOf } from "./hosts.js";
import { URLSearchParams, attach, escaped, textOf } from "./search.js";

/**
 * @typedef {object} Parts
 * @property {string} scheme
 * @property {string} username
 * @property {string} password
 * @property {string} [host]
 * @property {string} port
 * @property {string[] | string} path The segments, or the opaque path of a URL such as `mailto:ann@example.com`.
 * @property {string} [query]
 * @property {string} [fragment]
 */

/** The special schemes, and their ports. */
const PORTS = new Map(Object.entries({ file: "", ftp: "21", http: "80", https: "443", ws: "80", wss: "443" }));

/** The characters that are percent-encoded in each component. */
const UNSAFE = {
  opaque: /[^ -~]+/g,
  fragment: /[^!-~]+|["<>`]/g,
  query: /[^!-~]+|["#<>]/g,
  specialQuery: /[^!-~]+|["#<>']/g,
  path: /[^!-~]+|["#<>?^`{}]/g,
  user: /[^!-~]+|["#<>?^`{}/:;=@[\\\]|]/g,
};

const DRIVE = /^[a-z][:|]$/i;

/** @type {(value: unknown) => string} */
const oneLine = (value) => textOf(value).replace(/[\t\n\r]/g, "");

/** @type {(text: string, delimiter: string) => [string, string | undefined]} */
function cut(text, delimiter) {
  const at = text.indexOf(delimiter);
  return at < 0 ? [text, undefined] : [text.slice(0, at), text.slice(at + 1)];
}

/** @type {(scheme: string, query: string) => string} */
const queryOf = (scheme, query) => escaped(query, PORTS.has(scheme) ? UNSAFE.specialQuery : UNSAFE.query);

/** @type {(scheme: string, digits: string) => string | undefined} */
function portOf(scheme, digits) {
  if (!/^\d*$/.test(digits) || Number(digits) > 65_535) return undefined;
  return digits === "" || `${Number(digits)}` === PORTS.get(scheme) ? "" : `${Number(digits)}`;
}

/** @type {(scheme: string, name: string) => string | undefined} */
function parseHostForScheme(scheme, name) {
  if (scheme !== "file") return hostOf(name, PORTS.has(scheme));
  const host = name && hostOf(name, true);
  return host === "localhost" ? "" : host;
}

/**
 * Splits a host from its port, ignoring the colons in an IPv6 address.
 * @type {(text: string) => [string, string | undefined]}
 */
function cutPort(text) {
  const [, name, port] = /^((?:\[[^\]]*\]?|[^:[])*)(?::([^]*))?$/.exec(text) ?? [];
  return [name, port];
}

/**
 * Appends segments to a path, resolving `.` and `..`.
 * @type {(scheme: string, from: string[], text: string) => string[]}
 */
function resolveSegments(scheme, from, text) {
  const path = [...from];
  const segments = text.split(PORTS.has(scheme) ? /[/\\]/ : "/");
  segments.forEach((segment, at) => {
    const dots = segment.replace(/%2e/gi, ".");
    const isDrive = scheme === "file" && path.length === 0 && DRIVE.test(segment);
    if (dots === ".." && !(scheme === "file" && path.length === 1 && DRIVE.test(path[0]))) path.pop();
    if (dots !== "." && dots !== "..") path.push(isDrive ? `${segment[0]}:` : escaped(segment, UNSAFE.path));
    else if (at === segments.length - 1) path.push("");
  });
  return path;
}

/** @type {(scheme: string, text: string) => Parts | undefined} Parses what follows the two slashes. */
function withAuthority(scheme, text) {
  const end = text.indexOf("/");
  const [authority, rest] =
    end < 0 ? [text, PORTS.has(scheme) ? "" : undefined] : [text.slice(0, end), text.slice(end + 1)];
  const defaults = { scheme, username: "", password: "", port: "" };
  if (scheme === "file") {
    const isDrive = DRIVE.test(authority);
    const host = isDrive ? "" : parseHostForScheme(scheme, authority);
    return host === undefined
      ? undefined
      : { ...defaults, host, path: resolveSegments(scheme, [], isDrive ? text : (rest ?? "")) };
  }
  const atIndex = authority.lastIndexOf("@");
  const [username, password] = cut(authority.slice(0, Math.max(atIndex, 0)), ":").map((part) =>
    escaped(part ?? "", UNSAFE.user),
  );
  const [name, digits] = cutPort(authority.slice(atIndex + 1));
  const [host, port] = [parseHostForScheme(scheme, name), portOf(scheme, digits ?? "")];
  if (host === undefined || port === undefined || (name === "" && authority !== "")) return undefined;
  return { scheme, username, password, host, port, path: rest === undefined ? [] : resolveSegments(scheme, [], rest) };
}

/** @type {(base: Parts, from: string[], text: string) => Parts} */
function relative(base, from, text) {
  if (text === "") return base;
  const isFile = base.scheme === "file";
  const drive =
    isFile && DRIVE.test(from[0] ?? "") && !DRIVE.test(text.replace(/^\//, "").split("/")[0]) ? [from[0]] : [];
  const isRooted = text[0] === "/" || (isFile && DRIVE.test(text.split("/")[0]));
  const start = isRooted ? drive : from.slice(0, Math.max(from.length - 1, drive.length));
  return { ...base, path: resolveSegments(base.scheme, start, text.replace(/^\//, "")), query: undefined };
}

/** @type {(text: string, base: Parts | undefined) => Parts | undefined} Parses a URL without query and fragment. */
function parseLocation(text, base) {
  const [prefix = "", given] = /^([a-z][a-z\d+.-]*):/i.exec(text) ?? [];
  const scheme = given?.toLowerCase() ?? base?.scheme;
  if (scheme === undefined) return undefined;
  const isSpecial = PORTS.has(scheme);
  const rest = isSpecial ? text.slice(prefix.length).replaceAll("\\", "/") : text.slice(prefix.length);
  const isRelative = base && (!prefix || (isSpecial && scheme === base.scheme));
  if (isRelative && typeof base.path === "string") return undefined;
  if (isRelative && !rest.startsWith("//")) return relative(base, [...base.path], rest);
  if (isSpecial && scheme !== "file") return withAuthority(scheme, rest.replace(/^\/+/, ""));
  if (rest.startsWith("//")) return withAuthority(scheme, rest.slice(2));
  const path =
    isSpecial || rest[0] === "/" ? resolveSegments(scheme, [], rest.replace(/^\//, "")) : escaped(rest, UNSAFE.opaque);
  return { scheme, username: "", password: "", host: isSpecial ? "" : undefined, port: "", path };
}

/** @type {(input: unknown, base?: Parts) => Parts | undefined} */
function parseUrl(input, base) {
  const [address, fragment] = cut(oneLine(input).replace(/^[^!-\uffff]+|[^!-\uffff]+$/g, ""), "#");
  const [place, query] = cut(address, "?");
  const parts = address === "" && fragment !== undefined ? base : parseLocation(place, base);
  if (!parts) return undefined;
  return {
    ...parts,
    query: query === undefined ? parts.query : queryOf(parts.scheme, query),
    fragment: fragment && escaped(fragment, UNSAFE.fragment),
  };
}

/** @type {(url: unknown, base: unknown) => Parts | undefined} */
function resolveUrl(url, base) {
  const from = base === undefined ? undefined : parseUrl(base);
  return base === undefined || from ? parseUrl(url, from) : undefined;
}

/** A parsed URL. As the standard requires, the component setters ignore invalid values. */
export class URL {
  /** @type {Parts} */
  #parts;
  /** @type {URLSearchParams | undefined} Created lazily, because the URL and its parameters form a reference cycle. */
  #params;

  /** @param {string | URL} url @param {string | URL} [base] */
  constructor(url, base) {
    const parts = resolveUrl(url, base);
    if (!parts) throw new TypeError(`Invalid URL: ${JSON.stringify(textOf(url).slice(0, 200))}`);
    this.#parts = parts;
  }

  /** @param {string | URL} url @param {string | URL} [base] */
  static canParse(url, base) {
    return resolveUrl(url, base) !== undefined;
  }

  /** @param {string | URL} url @param {string | URL} [base] */
  static parse(url, base) {
    return URL.canParse(url, base) ? new URL(url, base) : null;
  }

  get href() {
    const { scheme, username, password, host, query, fragment } = this.#parts;
    const user = username || password ? `${username}${password && `:${password}`}@` : "";
    const { pathname } = this;
    // Without "/.", a path that starts with two slashes would be parsed as a host.
    const authority = host === undefined ? (pathname.startsWith("//") ? "/." : "") : `//${user}${this.host}`;
    const search = query === undefined ? "" : `?${query}`;
    return `${scheme}:${authority}${pathname}${search}${fragment === undefined ? "" : `#${fragment}`}`;
  }

  set href(value) {
    this.#parts = new URL(value).#parts;
    this.#syncParams();
  }

  /** @returns {string} */
  get origin() {
    const { scheme } = this.#parts;
    if (scheme === "blob" && /^https?:/i.test(this.pathname)) return URL.parse(this.pathname)?.origin ?? "null";
    return PORTS.get(scheme) ? `${scheme}://${this.host}` : "null";
  }

  get protocol() {
    return `${this.#parts.scheme}:`;
  }

  set protocol(value) {
    const parts = this.#parts;
    const scheme = /^[a-z][a-z\d+.-]*(?=:|$)/i.exec(oneLine(value))?.[0].toLowerCase();
    if (!scheme || PORTS.has(scheme) !== PORTS.has(parts.scheme) || (parts.scheme === "file" && !parts.host)) return;
    if (scheme === "file" && (parts.username || parts.password || parts.port)) return;
    Object.assign(parts, { scheme, port: portOf(scheme, parts.port) });
  }

  get #hasServer() {
    return Boolean(this.#parts.host) && this.#parts.scheme !== "file";
  }

  get username() {
    return this.#parts.username;
  }

  set username(value) {
    if (this.#hasServer) this.#parts.username = escaped(textOf(value), UNSAFE.user);
  }

  get password() {
    return this.#parts.password;
  }

  set password(value) {
    if (this.#hasServer) this.#parts.password = escaped(textOf(value), UNSAFE.user);
  }

  get host() {
    return this.hostname + (this.port && `:${this.port}`);
  }

  set host(value) {
    this.#setHost(value, true);
  }

  get hostname() {
    return this.#parts.host ?? "";
  }

  set hostname(value) {
    this.#setHost(value, false);
  }

  /** @param {string} value @param {boolean} takesPort */
  #setHost(value, takesPort) {
    const parts = this.#parts;
    const [name, digits] = cutPort(oneLine(value).split(PORTS.has(parts.scheme) ? /[/?#\\]/ : /[/?#]/)[0]);
    const host = parseHostForScheme(parts.scheme, name);
    if (host === undefined || typeof parts.path === "string") return;
    if (digits !== undefined && (!takesPort || name === "" || parts.scheme === "file")) return;
    if (name === "" && (parts.username || parts.password || parts.port)) return;
    parts.host = host;
    if (digits) this.port = digits;
  }

  get port() {
    return this.#parts.port;
  }

  set port(value) {
    const digits = textOf(value) === "" ? "" : /^\d+/.exec(oneLine(value))?.[0];
    if (this.#hasServer && digits !== undefined) this.#parts.port = portOf(this.#parts.scheme, digits) ?? this.port;
  }

  get pathname() {
    const { path } = this.#parts;
    return typeof path === "string" ? path : path.map((segment) => `/${segment}`).join("");
  }

  set pathname(value) {
    const [parts, text] = [this.#parts, oneLine(value)];
    const isSpecial = PORTS.has(parts.scheme);
    if (typeof parts.path === "string") return;
    const isEmpty = text === "" && !isSpecial && parts.host !== undefined;
    parts.path = isEmpty ? [] : resolveSegments(parts.scheme, [], text.replace(isSpecial ? /^[/\\]/ : /^\//, ""));
  }

  get search() {
    return this.#parts.query ? `?${this.#parts.query}` : "";
  }

  set search(value) {
    this.#parts.query =
      textOf(value) === "" ? undefined : queryOf(this.#parts.scheme, oneLine(textOf(value).replace(/^\?/, "")));
    this.#syncParams();
  }

  get searchParams() {
    if (!this.#params) {
      this.#params = new URLSearchParams();
      this.#syncParams();
    }
    return this.#params;
  }

  #syncParams() {
    if (this.#params) {
      attach(this.#params, this.#parts.query ?? "", (query) => (this.#parts.query = query || undefined));
    }
  }

  get hash() {
    return this.#parts.fragment ? `#${this.#parts.fragment}` : "";
  }

  set hash(value) {
    this.#parts.fragment =
      textOf(value) === "" ? undefined : escaped(oneLine(textOf(value).replace(/^#/, "")), UNSAFE.fragment);
  }

  toString() {
    return this.href;
  }

  toJSON() {
    return this.href;
  }

  get [Symbol.toStringTag]() {
    return "URL";
  }
}
