// Lists the contents of the author's variables, to detect that a restore has copied a part of the state into them.

import { isPlain } from "../bare.js";
import { authorsVariables } from "../classes.js";

/** @import { Root } from "../classes.js" */

/** Variables with more values than this count as changed. */
const MAX_VALUES = 200_000;

/** @type {(root: Root) => boolean} True if a restore passes saved values to a function of the author. */
export const hasRestoreCode = ({ machine, classes }) =>
  Boolean(machine.restore) ||
  [...classes.layouts.values()].some(({ former }) => [...former.values()].some((to) => typeof to === "function"));

/** @type {(object: object, key: string) => unknown} Runs no getter, which could have side effects. */
const storedValue = (object, key) => Object.getOwnPropertyDescriptor(object, key)?.value;

/** @type {(value: any, root: Root) => unknown[]} */
function partsOf(value, { classes }) {
  if (value instanceof Map) return [...value.keys(), ...value.values()];
  if (Array.isArray(value) || value instanceof Set || value instanceof Uint8Array) return [...value];
  if (value instanceof Date) return [value.getTime()];
  const prototype = Object.getPrototypeOf(value);
  const layout = classes.layouts.get(prototype);
  if (!layout && prototype !== null && !isPlain(value) && !classes.names.has(value)) return [];
  const fields = Object.keys(value).flatMap((key) => [key, storedValue(value, key)]);
  return [...fields, ...Array.from(layout?.privates.values() ?? [], ({ get }) => get(value))];
}

/** Omits empty values, and the machine, whose reads are tracked through any reference. @param {Root} root */
export function variablesOf(root) {
  /** @type {(value: unknown) => boolean} */
  const matters = (value) => value !== undefined && value !== null && value !== root.machine;
  const globals = Object.keys(globalThis).map((key) => storedValue(globalThis, key));
  const values = [...authorsVariables.flatMap((read) => read()), ...globals].filter(matters);
  const seen = new Set();
  for (let at = 0; at < values.length && values.length <= MAX_VALUES; at++) {
    const value = values[at];
    if (Object(value) !== value || seen.has(value)) continue;
    seen.add(value);
    for (const part of partsOf(value, root)) if (matters(part)) values.push(part);
  }
  return values;
}

/** @type {(before: unknown[], root: Root) => boolean} */
export function haveChanged(before, root) {
  const after = variablesOf(root);
  if (after.length !== before.length || after.length > MAX_VALUES) return true;
  return after.some((value, at) => !Object.is(value, before[at]));
}
