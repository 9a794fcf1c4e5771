// What the sender of a message is told (docs/reference/contract-messages.md).

import { Misfit, isPlain, parseExact } from "./bare.js";

/** Authors know it as `Answer`. Under that name here, a bundle would rename a class `Answer` of theirs. */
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

/** A stranger writes the body, and a deeper one might exhaust the stack. */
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
 * An answer is plain data, so that a state can keep it.
 * @param {Record<string, unknown>} bare
 */
export function answerOf(bare) {
  if (!isPlain(bare) || typeof bare.outcome !== "string") throw new Misfit("want an Answer");
  const { link = "", id = "", outcome, result = null, reason = "", status = 0, body = "", truncated = false } = bare;
  const ok = outcome === "ok";
  const notApplied = outcome === "refused" || outcome === "failed";
  return { link, id, outcome, result, reason, status, body, truncated, ok, notApplied, unknown: !ok && !notApplied };
}
