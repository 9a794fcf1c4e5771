// The answer that the sender of a message receives (docs/reference/contract-messages.md).

import { Misfit, isPlain, parseExact } from "./bare.js";

/** Exported as `Answer`. Using that name here would make the bundler rename an author's own class `Answer`. */
export const ANSWER_TYPE = {
  /** @type {(answer: { body: string }) => unknown} */
  json({ body }) {
    try {
      return isShallow(body) ? parseExact(body) : undefined;
    } catch {
      return undefined;
    }
  },
};

/** The maximum nesting depth of a webhook response. The body is untrusted, and could exhaust the stack. */
const MAX_BODY_DEPTH = 128;

/** @param {string} json */
function isShallow(json) {
  let depth = 0;
  for (const bracket of json.replace(/\\./g, "").replace(/"[^"]*"|[^[\]{}"]+/g, "")) {
    depth += bracket === "[" || bracket === "{" ? 1 : -1;
    if (depth > MAX_BODY_DEPTH) return false;
  }
  return true;
}

/**
 * Converts parsed JSON into an answer. An answer is plain data, so that the state can store it.
 * @param {Record<string, unknown>} bare
 */
export function answerOf(bare) {
  if (!isPlain(bare) || typeof bare.outcome !== "string") throw new Misfit("want an Answer");
  const { link = "", id = "", outcome, result = null, reason = "", status = 0, body = "", truncated = false } = bare;
  const ok = outcome === "ok";
  const notApplied = outcome === "refused" || outcome === "failed";
  return { link, id, outcome, result, reason, status, body, truncated, ok, notApplied, unknown: !ok && !notApplied };
}
