// How a call ends without success.

import { toLetters } from "./bytes.js";

/** Most bytes of a topic. */
const MAX_TOPIC_BYTES = 256;

// Negated, so that no control character stands in it.
const CONTROL = /[^ -~\x80-\uffff]/;

/** @param {string} topic Throws unless it is one. */
export function checkTopic(topic) {
  // No letter has more than three bytes.
  const fits = typeof topic === "string" && (topic.length * 3 <= MAX_TOPIC_BYTES || toLetters(topic).length <= MAX_TOPIC_BYTES);
  if (fits && topic !== "" && !CONTROL.test(topic)) return;
  const shown = JSON.stringify(String(topic).slice(0, 80));
  throw new TypeError(`${shown} is not a valid topic: expected a string of 1 to ${MAX_TOPIC_BYTES} bytes without control characters`);
}

export class Refusal extends Error {
  /** @param {string} message */
  constructor(message) {
    // A refusal is an ordinary answer, and its stack trace would cost more than the whole command.
    const limit = Error.stackTraceLimit;
    Error.stackTraceLimit = 0;
    super(message);
    Error.stackTraceLimit = limit;
  }
}

export class Wait extends Error {
  /** @param {string} topic */
  constructor(topic) {
    checkTopic(topic);
    const limit = Error.stackTraceLimit;
    Error.stackTraceLimit = 0;
    // Only a wait that is a bug shows its message.
    super("only a method in `static commands`, `static queries` or `static timers` can wait");
    Error.stackTraceLimit = limit;
    this.topic = topic;
  }
}
