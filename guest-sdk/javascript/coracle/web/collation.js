// The default Unicode collation order for the Latin script.

/** Punctuation, digits and letters in collation order. */
const ORDER =
  "\t\n\v\f\r _-\u2013\u2014,;:!\xa1?\xbf.'\u2018\u2019\"\u201c\u201d\xab\xbb" +
  "()[]{}\xa7@*/\\&#%`^\xb0+<=>|~\xa2$\xa3\xa5\u20ac" +
  "0123456789abcdefghi\u0131jklmnopqrstuvwxyz\xfe";

/** Combining accents in collation order. */
const ACCENTS =
  "\u0301\u0300\u0306\u0302\u030c\u030a\u0308\u030b\u0303\u0307" +
  "\u0338\u0327\u0328\u0304\u0335\u0309\u031b\u0323\u0326\u0363";

/** Letters that sort as accented letters but have no Unicode decomposition. U+0363 marks a ligature. */
const EXTRA_DECOMPOSITIONS = new Map(
  Object.entries({
    "\xf8": "o\u0338",
    "\u0142": "l\u0335",
    "\u0111": "d\u0335",
    "\u0127": "h\u0335",
    "\xf0": "d\u0363",
    "\xdf": "s\u0363s",
    "\xe6": "a\u0363e",
    "\u0153": "o\u0363e",
  }),
);

/** @type {Map<string, number>} The ranks of the characters that need no decomposition. */
const RANKS = new Map(
  [...ORDER].flatMap((char, rank) =>
    char > "z"
      ? [[char, rank]]
      : [
          [char, rank],
          [char.toUpperCase(), rank],
        ],
  ),
);

const ZERO = ORDER.indexOf("0");

/**
 * @typedef {object} Rules
 * @property {string} sensitivity
 * @property {boolean} numeric
 * @property {string} caseFirst
 * @property {(letter: string) => void} unknown Called for a character that is sorted by its code point.
 */

/**
 * Returns the three levels of a sort key: letters, accents and case.
 * @type {(text: string, rules: Rules) => number[][]}
 */
function levelsOf(text, { numeric, caseFirst, unknown }) {
  const [letters, accents, cases] = /** @type {number[][]} */ ([[], [], []]);
  const decomposed = text.normalize("NFD");
  for (const unit of numeric ? (decomposed.match(/\d+|[^]/gu) ?? []) : decomposed) {
    const lower = unit.toLowerCase();
    const isLater = (lower !== unit) !== (caseFirst === "upper");
    for (const part of EXTRA_DECOMPOSITIONS.get(lower) ?? [lower]) {
      const accent = ACCENTS.indexOf(part) + 1;
      if (!accent && !RANKS.has(part[0])) unknown(unit);
      accents.push(accent);
      if (accent) continue;
      cases.push(Number(isLater));
      if (numeric && part[0] >= "0" && part[0] <= "9") {
        const digits = part.replace(/^0+/, "");
        letters.push(ZERO, digits.length, ...Array.from(digits, Number));
      } else letters.push(RANKS.get(part) ?? ORDER.length + (part.codePointAt(0) ?? 0));
    }
  }
  return [letters, accents, cases];
}

/** @type {(a: number[], b: number[]) => number} */
function byRanks(a, b) {
  const at = a.findIndex((rank, at) => rank !== b[at]);
  return Math.sign(at < 0 ? a.length - b.length : a[at] - (b[at] ?? -1));
}

/** @type {Record<string, number[]>} The sort key levels that each sensitivity compares. */
export const SENSITIVITIES = { base: [0], accent: [0, 1], case: [0, 2], variant: [0, 1, 2] };

/** @type {(a: string, b: string, rules: Rules) => number} */
export function compared(a, b, rules) {
  if (a === b) return 0;
  let at = 0;
  while (a[at] === b[at]) at++;
  // Fast path: the first differing character usually decides the order.
  const difference = (RANKS.get(a[at]) ?? NaN) - (RANKS.get(b[at]) ?? NaN);
  if (difference && !rules.numeric) return Math.sign(difference);
  const [first, second] = [levelsOf(a, rules), levelsOf(b, rules)];
  return SENSITIVITIES[rules.sensitivity].reduce((order, level) => order || byRanks(first[level], second[level]), 0);
}
