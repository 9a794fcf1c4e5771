// Generates code for declared types, because QuickJS runs that several times faster than a loop over the fields.

import { MAX_SAFE } from "./bare.js";
import { Integer } from "./types.js";

/** @import { Type } from "./types.js" */

/**
 * For each primitive type, an expression that tests that `item` has the type and survives a JSON round trip.
 * @type {Map<unknown, string>}
 */
export const TESTS = new Map()
  .set(String, 'typeof item === "string"')
  .set(Boolean, "item === true || item === false")
  .set(Integer, "item ? isSafeInteger(item) : Object.is(item, 0)")
  .set(Number, `item ? typeof item === "number" && Math.abs(item) <= ${MAX_SAFE} : Object.is(item, 0)`);

/**
 * Compiles a function with the parameter `value`. To prevent code injection, field names must enter `source` only
 * through `accessOf` or `JSON.stringify`.
 * @type {(source: string, variables?: Record<string, unknown>) => (value: unknown) => any}
 */
export function compile(source, variables) {
  const { keys, getPrototypeOf } = Object;
  const scope = { keys, getPrototypeOf, isSafeInteger: Number.isSafeInteger, ...variables };
  const make = new Function(...keys(scope), `"use strict"; return (value) => { var item; ${source} };`);
  return make(...Object.values(scope));
}

/** @type {(name: string) => string} Returns the source of an expression for a field of `value`. */
export const accessOf = (name) => (/^[A-Za-z_]\w*$/.test(name) ? `value.${name}` : `value[${JSON.stringify(name)}]`);

/**
 * Makes a test for arguments that fit and need no conversion. Arguments that fail the test may still be valid.
 * @type {(fields: Type["fields"]) => (args: unknown) => boolean}
 */
export function primitivesTest(fields) {
  if (!fields) return () => false;
  const steps = Array.from(fields, ([name, { type, isOptional }]) => {
    const absent = isOptional ? "if (item === undefined) count--; else" : "";
    return `item = ${accessOf(name)}; ${absent} if (!(${TESTS.get(type?.declared) ?? false})) return false;`;
  });
  return compile(`
    if (!value || getPrototypeOf(value) !== Object.prototype) return false;
    var count = ${fields.size};
    ${steps.join("\n")}
    return keys(value).length === count;`);
}
