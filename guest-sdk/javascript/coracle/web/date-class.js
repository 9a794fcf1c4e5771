// A `Date` that parses text as Node.js does, and reads the clock through `Date.now`.

import { parseDate } from "./date-parser.js";

/** The engine's own class. The SDK uses it for text that it has validated. */
export const EngineDate = Date;

const engineParse = Date.parse;

/** The output of `toISOString`, which every engine reads alike, and much faster than `parseDate`. */
const CANONICAL = /^\d{4}-(?:0[1-9]|1[0-2])-(?:0[1-9]|1\d|2[0-8])T(?:[01]\d|2[0-3]):[0-5]\d:[0-5]\d(?:\.\d{3})?Z$/;

/** @param {string} text */
const parse = (text) => (CANONICAL.test(text) ? engineParse(text) : parseDate(text));

/** Returns the primitive value that the constructor takes from an object. @param {any} object */
function primitiveOf(object) {
  if (object instanceof EngineDate) return object;
  return object[Symbol.toPrimitive]?.("default") ?? EngineDate.prototype[Symbol.toPrimitive].call(object, "number");
}

/** Replaces the global `Date` with a proxy, which still counts as a built-in class when a state is saved. */
export function installDate() {
  const proxy = new Proxy(EngineDate, {
    apply: () => new EngineDate(Date.now()).toString(),
    construct(_, given, Class) {
      if (given.length === 0) given[0] = Date.now();
      else if (given.length === 1 && typeof given[0] !== "number") {
        const value = Object(given[0]) === given[0] ? primitiveOf(given[0]) : given[0];
        given[0] = typeof value === "string" ? parse(value) : value;
      }
      return Reflect.construct(EngineDate, given, Class);
    },
  });
  EngineDate.parse = (text) => parse(`${text}`);
  globalThis.Date = EngineDate.prototype.constructor = proxy;
}
