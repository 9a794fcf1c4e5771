// JSON that keeps every digit. A JavaScript number holds 53 bits, and fsms count in 64.

const { rawJSON } = /** @type {JSON & {rawJSON: (text: string) => object}} */ (JSON);

/** Older browsers would round silently. */
export const keepsDigits = typeof rawJSON === "function";

/** Integers beyond 2^53 become bigints. @param {string} text @returns {unknown} */
export function parse(text) {
  // A reviver makes parsing several times slower, and most documents need none.
  if (!/(^|[\s:,[-])\d{16}/.test(text)) return JSON.parse(text);
  return withNumbers(text, (source) =>
    /^-?\d+$/.test(source) && !Number.isSafeInteger(Number(source)) ? BigInt(source) : Number(source),
  );
}

/** For values that are only passed on: `stringify` writes each number as it was read. @param {string} text */
export function verbatim(text) {
  return withNumbers(text, rawJSON);
}

/** @param {unknown} value @param {number} [indent] */
export function stringify(value, indent) {
  return JSON.stringify(value, (_, it) => (typeof it === "bigint" ? rawJSON(String(it)) : it), indent);
}

/** Indents JSON, and leaves other text as it is. @param {string} text */
export function pretty(text) {
  try {
    return stringify(verbatim(text), 2);
  } catch {
    return text;
  }
}

/** @param {string} text @param {(source: string) => unknown} convert @returns {unknown} */
function withNumbers(text, convert) {
  /** @param {string} _ @param {unknown} value @param {{source: string}} [context] */
  const revive = (_, value, context) => (typeof value === "number" && context ? convert(context.source) : value);
  return JSON.parse(text, revive);
}
