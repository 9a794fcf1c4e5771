// The exceptions with which a method refuses a call or makes it wait.

import { toLetters } from "./bytes.js";

/** The maximum length of a topic, in bytes. */
const MAX_TOPIC_BYTES = 256;

// Matches control characters. The class is negated so that the pattern itself contains none.
const CONTROL = /[^ -~\x80-\uffff]/;

/** @param {string} topic Throws a TypeError unless this is a valid topic. */
export function checkTopic(topic) {
  // A UTF-16 code unit takes at most three bytes in UTF-8.
  const fits =
    typeof topic === "string" && (topic.length * 3 <= MAX_TOPIC_BYTES || toLetters(topic).length <= MAX_TOPIC_BYTES);
  if (fits && topic !== "" && !CONTROL.test(topic)) return;
  const shown = JSON.stringify(String(topic).slice(0, 80));
  throw new TypeError(
    `${shown} is not a valid topic: expected a string of 1 to ${MAX_TOPIC_BYTES} bytes without control characters`,
  );
}

export class Refusal extends Error {
  /** @param {string} message */
  constructor(message) {
    // Capture no stack trace: a refusal is an ordinary answer, and the trace would cost more than the whole command.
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
    // This message is shown only if a Wait is thrown where waiting is not allowed.
    super("only a method in `static commands`, `static queries` or `static timers` can wait");
    Error.stackTraceLimit = limit;
    this.topic = topic;
  }
}
