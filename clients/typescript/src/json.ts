// JSON with integers that a number cannot hold, and without values that would silently become null or `{}`.

/** Strings, which are passed over, and numbers. */
const LITERAL = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/** Under this key, an object from a generated client holds a float that must not be written as an integer. */
const FLOAT = Symbol.for("coracle.float");

/** Stands before the digits of a number while that is a string. No text can know it. */
function newMark(): string {
  return `${Math.random()}${Math.random()}`.replaceAll(".", "n");
}

export function toJson(value: object): string {
  try {
    const json = JSON.stringify(value);
    // The usual case needs no second look. Bytes have become objects.
    if (!/null|\{\}|\{"0":/.test(json)) return json;
  } catch {
    // Whatever is no bigint is thrown again.
  }
  let mark: string | undefined;
  const paths = new Map<unknown, string>();
  const json = JSON.stringify(value, function (name, it) {
    const parent = paths.get(this);
    const path = parent ? `${parent}: ${name}` : name;
    if (typeof it === "number" && !Number.isFinite(it)) throw new RangeError(`${path} is ${it}`);
    // By their names, since a test runner may have classes of its own.
    if (it === null && Object.prototype.toString.call(this[name]) === "[object Date]") {
      throw new RangeError(`${path} is an invalid Date`);
    }
    const kind = it?.[Symbol.toStringTag];
    // A Buffer keeps the form of its own `toJSON`, which programs read back with `Buffer.from`.
    if (kind === "Uint8Array") return toBase64(it);
    if (kind === "Set" || kind === "Map") it = kind === "Set" ? [...it] : membersOf(it, path);
    if (typeof it === "object") paths.set(it, path);
    return typeof it === "bigint" ? `${(mark ??= newMark())}${this[name][FLOAT]?.toExponential() ?? it}` : it;
  });
  return mark ? json.replace(new RegExp(`"${mark}([-+.e\\d]+)"`, "g"), "$1") : json;
}

function toBase64(bytes: Uint8Array): string {
  return btoa(Array.from(bytes, (it) => String.fromCharCode(it)).join(""));
}

function membersOf(map: Map<unknown, unknown>, path: string): object {
  const members = Object.fromEntries(map);
  if (Object.keys(members).length < map.size || [...map.keys()].some((it) => typeof it === "object")) {
    throw new TypeError(`${path}: the keys of a Map must be distinct strings or numbers`);
  }
  return members;
}

export function fromJson(json: string, bigInts: boolean | undefined): ReturnType<typeof JSON.parse> {
  if (bigInts === false || !/\d{16}/.test(json)) return JSON.parse(json);
  const mark = newMark();
  const isAltered = (it: string) => (bigInts ? !Number.isSafeInteger(Number(it)) : `${Number(it)}` !== it);
  const isLarge = (it: string) => /^-?\d{16,}$/.test(it) && isAltered(it);
  const marked = json.replace(LITERAL, (it) => (isLarge(it) ? `"${mark}${it}"` : it));
  if (marked.length === json.length) return JSON.parse(json);
  const isMarked = (it: unknown) => typeof it === "string" && it.startsWith(mark);
  return JSON.parse(marked, (_, it) => (isMarked(it) ? BigInt(it.slice(mark.length)) : it));
}
