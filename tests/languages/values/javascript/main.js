// Passes a value along each path of the matrix. See ../README.md.

import { Answer, Integer, MapOf, SetOf, Table, after, cancel, emit, oneOf, send, tuple } from "./coracle.js";

const Colour = oneOf("red", "green");
const Line = { sku: String, count: Integer };

// JavaScript has no types for durations and decimals.
const Sample = {
  "text?": String,
  "flag?": Boolean,
  "integer?": Integer,
  "big?": BigInt,
  "real?": Number,
  "blob?": Uint8Array,
  "time?": Date,
  "instant?": Date,
  "day?": String,
  "uuid?": String,
  "colour?": Colour,
  "reals?": [Number],
  "tags?": SetOf(String),
  "pair?": tuple(Integer, Integer),
  "counts?": MapOf(String, Integer),
  "names?": MapOf(Integer, String),
  "line?": Line,
  "buffer?": Uint8Array,
};

/** @typedef {{ value: Record<string, unknown> }} Args */

/**
 * Asserts that each field has its declared type, which the JSON of a result would not show.
 * @param {Args["value"]} value
 */
function checked(value) {
  const classes = { big: BigInt, real: Number, blob: Uint8Array, time: Date, instant: Date, tags: Set, names: Map };
  for (const [name, Class] of Object.entries(classes)) {
    if (name in value && !(Object(value[name]) instanceof Class)) throw new TypeError(`not a ${Class.name}`);
  }
  return value;
}

export default class Values {
  static commands = {
    echo: { takes: { value: Sample }, gives: Sample },
    store: { takes: { value: Sample } },
    load: { gives: Sample },
    schedule: { takes: { value: Sample, seconds: Number } },
    unschedule: { takes: { value: Sample } },
    forward: { takes: { value: Sample, link: String } },
  };
  static timers = { ring: { takes: { value: Sample } }, answered: { takes: { value: Sample, answer: Answer } } };
  // The result in an answer keeps the forms of the receiver's language.
  static events = { "value/": Sample, "value/answer": Object, refused: String };

  rows = new Table(Integer, Sample);

  /** @param {Args} args */
  echo({ value }) {
    emit("value/echo", checked(value));
    return value;
  }

  /** @param {Args} args */
  store({ value }) {
    this.rows.set(1, value);
  }

  load() {
    return checked(this.rows.get(1));
  }

  /** @param {Args & { seconds: number }} args */
  schedule({ value, seconds }) {
    after(seconds, "ring", { value });
  }

  /** @param {Args} args */
  unschedule({ value }) {
    cancel("ring", { value });
  }

  /** @param {Args} args */
  ring({ value }) {
    emit("value/timer", checked(value));
  }

  /** @param {Args & { link: string }} args */
  forward({ value, link }) {
    send(link, "echo", { value }, { then: ["answered", { value }] });
  }

  /** @param {Args & { answer: Answer }} args */
  answered({ value, answer }) {
    emit("value/callback", checked(value));
    if (answer.ok) emit("value/answer", answer.result);
    else emit("refused", answer.reason);
  }
}
