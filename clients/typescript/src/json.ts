// JSON encoding that preserves large integers, and converts or rejects values that would become null or `{}`.

import { kindOf } from "./options.js";

/** Matches numbers, and also strings so that the digits inside them are skipped. */
const LITERAL = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/** Under this key, an object from a generated client holds a float that must not be written as an integer. */
const FLOAT = Symbol.for("coracle.float");

/** Returns a prefix for numbers that are temporarily encoded as strings. It is random to avoid matching user data. */
function newMark(): string {
  return `${Math.random()}${Math.random()}`.replaceAll(".", "n");
}

export function toJson(value: object): string {
  try {
    const json = JSON.stringify(value);
    // Return early unless the text may hide a lost value. A Uint8Array appears as `{"0":...}`.
    if (!/null|\{\}|\{"0":/.test(json)) return json;
  } catch {
    // The replacer below handles bigints. Any other error is thrown again there.
  }
  let mark: string | undefined;
  const paths = new Map<unknown, string>();
  const json = JSON.stringify(value, function (name, item) {
    const parent = paths.get(this);
    const path = parent ? `${parent}: ${name}` : name;
    if (typeof item === "number" && !Number.isFinite(item)) throw new RangeError(`${path} is ${item}`);
    // Compare type tags instead of using `instanceof`, because a test runner may have its own global classes.
    if (item === null && Object.prototype.toString.call(this[name]) === "[object Date]") {
      throw new RangeError(`${path} is an invalid Date`);
    }
    const kind = item?.[Symbol.toStringTag];
    // A Buffer keeps the form of its own `toJSON`, which programs read back with `Buffer.from`.
    if (kind === "Uint8Array") return toBase64(item);
    if (kind === "Set" || kind === "Map") item = kind === "Set" ? [...item] : membersOf(item, path);
    if (isOpaque(item)) throw new TypeError(`${path || "the value"} is a ${kindOf(item)}, which is not plain data`);
    if (typeof item === "object") paths.set(item, path);
    return typeof item === "bigint" ? `${(mark ??= newMark())}${this[name][FLOAT]?.toExponential() ?? item}` : item;
  });
  return mark ? json.replace(new RegExp(`"${mark}([-+.e\\d]+)"`, "g"), "$1") : json;
}

/** Returns true for an object whose contents JSON would drop, such as a promise or `URLSearchParams`. */
function isOpaque(item: unknown): boolean {
  if (typeof item !== "object" || item === null || ["Object", "Array"].includes(kindOf(item))) return false;
  return Object.keys(item).length === 0 && JSON.stringify(item) === "{}";
}

function toBase64(bytes: Uint8Array): string {
  return btoa(Array.from(bytes, (byte) => String.fromCharCode(byte)).join(""));
}

function membersOf(map: Map<unknown, unknown>, path: string): object {
  const members = Object.fromEntries(map);
  if (Object.keys(members).length < map.size || [...map.keys()].some((key) => typeof key === "object")) {
    throw new TypeError(`${path}: the keys of a Map must be distinct strings or numbers`);
  }
  return members;
}

export function fromJson(json: string, bigInts: boolean | undefined): ReturnType<typeof JSON.parse> {
  if (bigInts === false || !/\d{16}/.test(json)) return JSON.parse(json);
  const mark = newMark();
  const isAltered = (literal: string) =>
    bigInts ? !Number.isSafeInteger(Number(literal)) : `${Number(literal)}` !== literal;
  const isLarge = (literal: string) => /^-?\d{16,}$/.test(literal) && isAltered(literal);
  const marked = json.replace(LITERAL, (literal) => (isLarge(literal) ? `"${mark}${literal}"` : literal));
  if (marked.length === json.length) return JSON.parse(json);
  const isMarked = (item: unknown) => typeof item === "string" && item.startsWith(mark);
  return JSON.parse(marked, (_, item) => (isMarked(item) ? BigInt(item.slice(mark.length)) : item));
}
