// JSON with integers that a number cannot hold, and without values that would silently become null.

/** Strings, which are passed over, and numbers. */
const LITERAL = /"[^"\\]*(?:\\.[^"\\]*)*"|-?\d[\d.eE+-]*/g;

/** Stands before the digits of an integer while that is a string. No text can know it. */
function newMark(): string {
  return `${Math.random()}${Math.random()}`.replaceAll(".", "n");
}

export function toJson(value: object): string {
  try {
    const json = JSON.stringify(value);
    // The usual case needs no second look.
    if (!json.includes("null")) return json;
  } catch {
    // Whatever is no bigint is thrown again.
  }
  let mark: string | undefined;
  const json = JSON.stringify(value, (name, it) => {
    if (typeof it === "number" && !Number.isFinite(it)) throw new RangeError(`${name} is ${it}`);
    return typeof it === "bigint" ? `${(mark ??= newMark())}${it}` : it;
  });
  return mark ? json.replace(new RegExp(`"${mark}(-?\\d+)"`, "g"), "$1") : json;
}

export function fromJson(json: string, bigInts: boolean): ReturnType<typeof JSON.parse> {
  if (!bigInts || !/\d{16}/.test(json)) return JSON.parse(json);
  const mark = newMark();
  const isLarge = (it: string) => /^-?\d+$/.test(it) && !Number.isSafeInteger(Number(it));
  const marked = json.replace(LITERAL, (it) => (isLarge(it) ? `"${mark}${it}"` : it));
  const isMarked = (it: unknown) => typeof it === "string" && it.startsWith(mark);
  return JSON.parse(marked, (_, it) => (isMarked(it) ? BigInt(it.slice(mark.length)) : it));
}
