// Finds the literal defaults of a method's arguments. Reads the source text, because evaluating an expression could
// have side effects.

/** @import { Classes } from "./classes.js" */
/** @import { Type } from "./types.js" */

const PATTERN_START = /^[\w$]+\s*\(\s*\{/;
/** One property of a destructuring pattern, with its name and a simple default. */
const PROPERTY = /\s*(\w+)(?:\s*:\s*[\w$]+)?(?:\s*=\s*("(?:[^"\\]|\\.)*"|'[^'"\\]*'|-?[\w$.]+|\[\]))?\s*(?:,|(?=\}))/gy;

/**
 * Returns the defaults by the names of their arguments, as JSON values.
 * @type {(code: Function, type: Type | undefined, classes: Classes) => Map<string, unknown>}
 */
export function literalDefaults(code, type, classes) {
  const defaults = new Map();
  for (const [name, source] of defaultSources(code, type, classes)) {
    const value = literal(source ?? "");
    if (value !== undefined) defaults.set(name, value);
  }
  return defaults;
}

/** @type {(code: Function, type: Type | undefined, classes: Classes) => Iterable<[string, string | undefined]>} */
function defaultSources(code, type, classes) {
  if (type?.kind === "class") return classes.layout(type.declared).fields;
  const source = String(code);
  const start = PATTERN_START.exec(source);
  if (!start || type?.kind !== "shape") return [];
  // A library's schema may supply another default before the pattern applies.
  return [...source.slice(start[0].length).matchAll(PROPERTY)]
    .filter(([, name]) => type.fields?.get(name)?.type?.kind !== "schema")
    .map(([, name, text]) => [name, text]);
}

/** @type {(source: string) => unknown} */
function literal(source) {
  if (/^-?[\d.][\d._e]*$/.test(source)) {
    const number = Number(source.replaceAll("_", ""));
    return Math.abs(number) <= Number.MAX_SAFE_INTEGER ? number : undefined;
  }
  if (/^'[^'\\]*'$/.test(source)) return source.slice(1, -1);
  if (!/^(?:"|(?:true|false|null|\[\])$)/.test(source)) return undefined;
  try {
    return JSON.parse(source);
  } catch {
    // The text is an expression, or has an escape that JSON lacks.
    return undefined;
  }
}
