// Cases for the operators and built-in objects. Each group reports its cases through `check(label, run)`.

/** QuickJS keeps a long concatenation as a tree, which is a type of its own inside the engine. */
const tree = (start, end) => start + end;
const flat = (text) => [...text].join("");
const [LETTERS, ZEROS] = ["x".repeat(600), "0".repeat(600)];

const OPERANDS = {
  tree: () => tree("a", LETTERS),
  otherTree: () => tree("ax", LETTERS.slice(1)),
  laterTree: () => tree("b", LETTERS),
  flat: () => flat(`a${LETTERS}`),
  boxed: () => Object(`a${LETTERS}`),
  listed: () => [tree("a", LETTERS)],
  digitTree: () => tree("0", `${ZEROS}5`),
  blankTree: () => tree(" ", " ".repeat(600)),
  ...Object.fromEntries(
    [undefined, null, true, false, 0, -0, 5, -5, -100.5, NaN, 2 ** 53, "", "5", "a", 5n, -5n, 2n ** 70n, -(2n ** 70n)].map(
      (value, at) => [`${typeof value}${at}`, () => value],
    ),
  ),
};

const OPERATORS = {
  "==": (a, b) => a == b,
  "!=": (a, b) => a != b,
  "===": (a, b) => a === b,
  "<": (a, b) => a < b,
  ">=": (a, b) => a >= b,
  "+": (a, b) => digest(`${a + b}`),
  "-": (a, b) => a - b,
  "*": (a, b) => a * b,
  "%": (a, b) => a % b,
  "&": (a, b) => a & b,
  is: (a, b) => [Object.is(a, b), new Set([a]).has(b), [a].includes(b), [a].indexOf(b), b in { [a]: 1 }],
  switch(a, b) {
    switch (a) {
      case b:
        return true;
      default:
        return false;
    }
  },
};

/** Shortens a long result. */
const digest = (text) => (text.length > 60 ? `${text.length} ${text.slice(0, 20)} ${text.slice(-20)}` : text);

const STRING_METHODS = `at charAt codePointAt concat endsWith includes indexOf lastIndexOf match normalize padEnd padStart
  replace replaceAll search slice split startsWith substring toLowerCase toUpperCase trim`.split(/\s+/);

const FUNCTIONS_OF_TEXT = {
  Number,
  BigInt,
  Boolean,
  parseInt,
  parseFloat,
  encodeURIComponent,
  btoa,
  atob: (text) => atob(`${text}`.slice(0, 4) + ZEROS),
  json: (text) => JSON.parse(JSON.stringify({ [text]: text })),
  clone: (text) => structuredClone([text]),
  regexp: (text) => new RegExp(text).test(text),
  symbol: (text) => Symbol.for(text) === Symbol.for(flat(text)),
  map: (text) => new Map([[text, 1]]).get(flat(text)),
  sort: (text) => [text, "b", flat(text), "0"].sort().map((it) => it.length),
  keys: (text) => [Object.keys(text).length, text[3], text.length, typeof text, [...text].length],
  encode: (text) => new TextEncoder().encode(text).length,
  localeCompare: (text) => text.localeCompare(flat(text)),
  error: (text) => new Error(text).message,
};

const NUMBERS = [0, -0, 0.1, 0.5, 1.005, 2.5, -2.5, 1 / 3, 255, 1e21, 1e-7, 5e-324, 2 ** 31, 2 ** 53, 123456.789, Infinity, NaN];
const TEXTS = ["", "Stra\xdfe", "\u0130I\u0131", "\u03a3\u03a3 \u03a3", "e\u0301\ufb01", "\u{1f600}a", "a,b,,c", " \ufeffx\n"];

const DATES = `2024|2024-02|2024-02-29|2024-02-29T10:00|2024-02-29T10:00:00.123456Z|2024-02-29T24:00:00Z|2024-13-01
  |2024-02-29T10:00:00+05:30|2024-02-29T10:00:00-0800|2024-02-29 10:00:00|2024-02-29 10:00:00Z|+012024-01-01T00:00:00Z
  |-000001-01-01T00:00:00Z|2024/02/29|2/29/2024|2/29/2024, 9:05:06 PM|2/29/2024, 12:05:06 AM|Feb 29, 2024|29 February 2024
  |2024-02-29t10:00:00z|2024-01-00|2024-02-29T10:00+02|2024-02-29 10:00Z|2024-02-29 GMT+2|2024-02-29 10:00:00 CET
  |February 29, 2024 10:00 EST|Thu, 29 Feb 2024 10:00:00 GMT|Thu Feb 29 2024 10:00:00 GMT+0100 (CET)|soon|`.split(/\s*\|/);

const PATTERNS = [/(?<year>\d{4})-(\d\d)?/d, /\p{Lu}\p{Ll}+/gu, /(?<=a)b|(?<!a)c/g, /^.$/msu, /(a*)*b/, /\bstra/i, /[^]*?,/y];

export const LANGUAGE = {
  operators(check) {
    for (const [name, operate] of Object.entries(OPERATORS)) {
      for (const [left, a] of Object.entries(OPERANDS)) {
        check(`${left} ${name}`, () => Object.values(OPERANDS).map((b) => attempt(() => operate(a(), b()))));
      }
    }
  },

  strings(check) {
    const long = ["tree", "flat", "digitTree"].map((name) => [name, OPERANDS[name]]);
    const all = [...long, ...TEXTS.map((text, at) => [`text${at}`, () => text])];
    for (const [name, text] of all) {
      for (const method of STRING_METHODS) {
        const given = [[], [2], ["a", "$&$&"], ...long.map(([, other]) => [other(), other()])];
        check(`${name}.${method}`, () => given.map((it) => attempt(() => digest(`${text()[method](...it)}`))));
      }
    }
    for (const [name, text] of long) {
      for (const [called, call] of Object.entries(FUNCTIONS_OF_TEXT)) {
        check(`${called}(${name})`, () => digest(JSON.stringify([call(text())], (_, it) => (typeof it === "bigint" ? `${it}` : it))));
      }
    }
    for (const pattern of PATTERNS) {
      check(`${pattern}`, () => [...TEXTS, "2024-", "abc cb"].map((text) => [text.match(pattern), text.split(pattern)]));
    }
  },

  numbers(check) {
    for (const number of NUMBERS.flatMap((it) => [it, -it])) {
      check(`${number}`, () => [number.toFixed(2), number.toPrecision(3), number.toExponential(1), number.toString(2).length]);
      check(`rounded ${number}`, () => ["round", "trunc", "ceil", "fround", "sqrt", "sign", "clz32"].map((it) => Math[it](number)));
      check(`integer ${number}`, () => [number | 0, number >>> 1, Math.imul(number, 3), new Uint8ClampedArray([number])[0]]);
      check(`big ${number}`, () => [BigInt(number) ** 3n / -7n, BigInt.asIntN(33, BigInt(number)), BigInt(number) >> 3n]);
      check(`local ${number}`, () => [number.toLocaleString("en-US"), new Intl.NumberFormat("en").format(number)]);
    }
  },

  dates(check) {
    for (const text of DATES) check(text, () => [Date.parse(text), new Date(text).getTime()]);
    class Later extends Date {}
    const given = [[new Date(5)], [["2024-02-29t10:00z"]], [{ valueOf: () => 7 }], [null], [undefined], [2024, 1], [5n]];
    for (const [at, values] of given.entries()) check(`arguments ${at}`, () => [+new Date(...values), +new Later(...values)]);
    check("class", () => [Date.name, Date.length, typeof Date(), new Date().constructor === Date, new Later() instanceof Date]);
    for (const time of [0, -1, 1e12, -1e14, 8.64e15]) {
      const date = new Date(time);
      check(`${time}`, () => [date.toISOString(), date.toUTCString(), date.getDay(), new Date(time).setMonth(13, 31)]);
    }
  },

  environment(check) {
    check("NODE_ENV", () => process.env.NODE_ENV);
  },

  collections(check) {
    const mixed = [3, "10", undefined, 2n, null, "b", -1, "B", 1e21];
    check("sort", () => [mixed.toSorted(), [...Array(50).keys()].sort((a, b) => (a % 3) - (b % 3))]);
    check("keys", () => Object.keys({ b: 1, 2: 1, a: 1, 1: 1, "-1": 1, [2 ** 32]: 1, [2 ** 32 - 2]: 1 }));
    check("json", () => JSON.stringify({ a: [undefined, () => 1, "\ud800\u2028"], b: new Date(0), c: new Map() }, null, 1));
    check("parse", () => ['{"a":1,"a":2}', "1e400", "01", '"\t"', "[1,]", "-0"].map((it) => attempt(() => JSON.parse(it))));
    check("typed", () => [...new Float64Array([NaN, -0, 0, -1]).sort()]);
  },
};

function attempt(run) {
  try {
    return run();
  } catch (error) {
    return error.name;
  }
}
