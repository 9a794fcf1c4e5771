// Finds the constant defaults of a method's arguments. JavaScript reveals a default only by running the method, so the
// expression is taken from the source text. One that calls a function is never evaluated, as it may have side effects.

/** @import { Classes } from "./classes.js" */
/** @import { Type } from "./types.js" */

const STRING = /"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*'|`[^`$\\]*`/.source;
const TOKEN = new RegExp(`(/\\*[^]*?\\*/|//.*)|${STRING}|[^]`, "g");
const PATTERN_START = /^[\w$]+\s*\(\s*\{/;
/** One property of a destructuring pattern, with its name and its default. */
const PROPERTY = /^\s*(\w+)(?:\s*:\s*[\w$]+)?\s*=\s*([^]*?)\s*$/;
/** Literals, names and arithmetic. */
const CONSTANT = new RegExp(`^(?:\\[\\]|(?:${STRING}|(?!\\+\\+|--|\\b(?:new|delete)\\b)[\\w$.\\s*/%+-])+)$`);

export const scope = {
  /**
   * Evaluates an expression where `code` was declared. The build defines `coracleEvaluate`, and a harness replaces this.
   * @type {(code: Function, source: string) => unknown}
   */
  evaluate: (_, source) => (Reflect.get(globalThis, "coracleEvaluate") ?? globalThis.eval)(source),
};

/**
 * Returns the defaults by the names of their arguments, as JSON values.
 * @type {(code: Function, type: Type | undefined, classes: Classes) => Map<string, unknown>}
 */
export function constantDefaults(code, type, classes) {
  const defaults = new Map();
  for (const [name, source = ""] of defaultSources(code, type, classes)) {
    const value = CONSTANT.test(source) ? constant(type?.kind === "class" ? type.declared : code, source) : undefined;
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
  return propertiesOf(source.slice(start[0].length)).flatMap((property) => {
    const [, name, text] = PROPERTY.exec(property) ?? [];
    // A library's schema may supply another default before the pattern applies.
    return name && type.fields?.get(name)?.type?.kind !== "schema" ? [/** @type {const} */ ([name, text])] : [];
  });
}

/** Splits the text after the opening brace of a pattern, without its comments. @param {string} text */
function propertiesOf(text) {
  const properties = [""];
  let depth = 0;
  for (const [token, comment] of text.matchAll(TOKEN)) {
    if ("([{".includes(token)) depth++;
    if (")]}".includes(token) && --depth < 0) break;
    if (token === "," && depth === 0) properties.push("");
    else properties[properties.length - 1] += comment ? " " : token;
  }
  return properties;
}

/** @type {(code: Function, source: string) => unknown} */
function constant(code, source) {
  if (source === "[]") return [];
  try {
    const value = scope.evaluate(code, source);
    if (typeof value === "number") return Math.abs(value) <= Number.MAX_SAFE_INTEGER ? value : undefined;
    return value === null || typeof value === "string" || typeof value === "boolean" ? value : undefined;
  } catch {
    // The expression uses another argument, or `this`.
    return undefined;
  }
}
