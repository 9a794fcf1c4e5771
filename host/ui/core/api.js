// Requests to the public HTTP interface of the node that served the page.

/** @import { Problem } from "./model.js" */
import { parse, stringify } from "./json.js";

/** The node's base URL as the browser sees it, which may be the address of a proxy. */
export const ROOT = new URL("../..", import.meta.url).href.slice(0, -1);

const READ_SECONDS = 3;
const CHANGE_SECONDS = 15;
/** Request options for slow operations that compile a plugin or transfer a state. */
export const LONG_TIMEOUT = { seconds: 300 };
/** How long the browser waits beyond the node's own timeout before it aborts a request. */
const GRACE_SECONDS = 5;

/** @typedef {{headers?: Record<string, string>, seconds?: number, signal?: AbortSignal}} Options */

export class ApiError extends Error {
  /** @param {Problem} problem */
  constructor(problem) {
    super(problem.detail);
    this.problem = problem;
  }
}

/** @type {Record<string, string>} */
let credentials = {};
let onEnded = () => {};

/**
 * Sets the session secret that later requests send along with the cookie. `ended` is called on a 401 response.
 * @param {string} secret @param {() => void} ended
 */
export function authorize(secret, ended) {
  credentials = { "Coracle-Console": secret };
  onEnded = ended;
}

/**
 * Returns whether `error` is an `ApiError` whose code, or more specific type, is one of `codes`.
 * @param {unknown} error @param {string[]} codes
 */
export function hasCode(error, ...codes) {
  if (!(error instanceof ApiError)) return false;
  return codes.some((code) => error.problem.code === code || error.problem.type?.endsWith(`:${code}`));
}

/**
 * A template tag that percent-encodes the interpolated values.
 * @param {TemplateStringsArray} raw @param {(string | number)[]} values
 */
export const path = (raw, ...values) => String.raw(raw, ...values.map(encodeURIComponent));

/** @template Answer @param {string} url @param {AbortSignal} [signal] @returns {Promise<Answer>} */
export const get = (url, signal) => send("GET", url, undefined, { signal, seconds: READ_SECONDS });

/**
 * Sends and receives JSON.
 * @template Answer
 * @param {string} method @param {string} url @param {object} [body] @param {Options} options
 * @returns {Promise<Answer>}
 */
export async function send(method, url, body, options = {}) {
  const headers = { ...(body && { "Content-Type": "application/json" }), ...options.headers };
  const response = await request(method, url, body && stringify(body), { ...options, headers });
  return /** @type {Answer} */ (parse(await response.text()));
}

/**
 * Sends a request with a timeout, which both the node and the browser enforce.
 * @param {string} method @param {string} url @param {BodyInit | undefined} body @param {Options} options
 */
export function request(method, url, body, { headers, signal, seconds = CHANGE_SECONDS }) {
  const timeout = AbortSignal.timeout((seconds + GRACE_SECONDS) * 1000);
  return connect(url, {
    method,
    body,
    headers: { "Coracle-Timeout": `${seconds}s`, ...headers },
    signal: signal ? AbortSignal.any([signal, timeout]) : timeout,
  });
}

/**
 * Sends a request without a timeout. Throws an `ApiError` if the request fails.
 * @param {string} url @param {RequestInit} init
 */
export async function connect(url, init) {
  /** @param {string} detail @returns {Problem} */
  const unreachable = (detail) => ({
    code: "unreachable",
    detail,
    hint:
      init.method === "GET"
        ? "If the node stays down, run `coracle ui` for a link to another node."
        : "The request may still have taken effect.",
    outcome: "unknown",
    retryable: true,
  });
  // Behind a proxy, the node cannot know its public origin. A cross-origin page cannot send this header.
  const headers = { ...init.headers, ...credentials, "Coracle-Origin": location.origin };
  const response = await fetch(ROOT + url, { ...init, cache: "no-store", headers }).catch(() => {
    throw new ApiError(unreachable("The node does not respond."));
  });
  // A proxy may send its own page with status 200, which must not count as a completed change.
  const isChange = init.method !== "GET" && "Coracle-Console" in headers;
  if (response.ok && isChange && !response.headers.has("Coracle-Console")) {
    throw new ApiError(unreachable("The response is not from a Coracle node."));
  }
  if (response.ok) return response;
  if (response.status === 401) onEnded();
  const problem = await response.json().catch(() => null);
  // A proxy's own JSON often has a `detail` too, but only a node reports an outcome.
  const isFromNode = typeof problem?.detail === "string" && typeof problem.outcome === "string";
  throw new ApiError(isFromNode ? problem : proxyProblem(response.status, unreachable));
}

/**
 * Describes an error response that has no problem document, and therefore came from a proxy.
 * @param {number} status @param {(detail: string) => Problem} unreachable
 */
function proxyProblem(status, unreachable) {
  if (status === 413) {
    const hint = "Raise the proxy's body size limit. In nginx, set `client_max_body_size`.";
    return { code: "too-large", detail: "The request exceeds the body size limit of a proxy.", hint };
  }
  if (status === 504) {
    const detail = "A proxy timed out waiting for the node. In nginx, raise `proxy_read_timeout`.";
    return { ...unreachable(detail), type: "console:proxy-timeout" };
  }
  return unreachable(
    status === 502 ? "The proxy cannot reach the node." : `The request failed with HTTP status ${status}.`,
  );
}
