// Lossless JSON parsing and serialization. JavaScript numbers have 53 bits of precision, but fsms use 64-bit integers.

const { rawJSON } = /** @type {JSON & {rawJSON: (text: string) => object}} */ (JSON);

/** Whether the browser supports `JSON.rawJSON`, without which large integers would be rounded silently. */
export const supportsRawJson = typeof rawJSON === "function";

/** Parses JSON. Integers beyond 2^53 become bigints. @param {string} text @returns {unknown} */
export function parse(text) {
  // A reviver makes parsing several times slower, and most documents need none.
  if (!/(^|[\s:,[-])\d{16}/.test(text)) return JSON.parse(text);
  return withNumbers(text, (source) =>
    /^-?\d+$/.test(source) && !Number.isSafeInteger(Number(source)) ? BigInt(source) : Number(source),
  );
}

/**
 * Parses JSON that is only passed on. Numbers stay opaque, and `stringify` reproduces their original text.
 * @param {string} text
 */
export function parseVerbatim(text) {
  return withNumbers(text, rawJSON);
}

/** @param {unknown} value @param {number} [indent] */
export function stringify(value, indent) {
  return JSON.stringify(value, (_, item) => (typeof item === "bigint" ? rawJSON(String(item)) : item), indent);
}

/** Indents JSON, and leaves other text as it is. @param {string} text */
export function pretty(text) {
  try {
    return stringify(parseVerbatim(text), 2);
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
