// Copies the `en-US` date patterns of the Node.js that runs the build, because they differ between its releases.

import { CLOCKS, DATE_FIELDS, SAMPLE, STYLE_FIELDS, TIME_FIELDS } from "../web/patterns.js";

/** @import { Fields, Pattern, PatternData } from "../web/patterns.js" */

const HOUR_MILLISECONDS = 3_600_000;

/** @type {(options: object) => Intl.DateTimeFormat} */
const formatter = (options) => new Intl.DateTimeFormat("en-US", { ...options, timeZone: "UTC" });

/** @type {(fields: Fields) => Record<string, unknown>[]} Lists all options in the order of `positionOf`. */
const combinations = (fields) =>
  Object.entries(fields).reduce(
    (all, [name, values]) => all.flatMap((options) => values.map((value) => ({ ...options, [name]: value }))),
    [{}],
  );

/** @type {(options: object) => Pattern} */
function patternOf(options) {
  const format = formatter(options);
  const midnight = format.formatToParts(SAMPLE - HOUR_MILLISECONDS);
  return format.formatToParts(SAMPLE).map(({ type, value }, at) => {
    return `${type}=${value}${type === "hour" ? `,${midnight[at].value}` : ""}`;
  });
}

/** Returns the text between a date and a time, or null if the date's pattern changes next to a time. */
function joint(/** @type {object} */ options) {
  const clock = { hour: "numeric", minute: "numeric", second: "numeric" };
  const [date, time, both] = [options, clock, { ...options, ...clock }].map(patternOf);
  const text = both[date.length];
  return `${[...date, text, ...time]}` === `${both}` ? text : null;
}

/** @returns {PatternData} */
export function patternData() {
  /** @type {Map<string, number>} */
  const numbers = new Map();
  /** @param {Pattern} pattern */
  const numberOf = (pattern) => {
    const text = pattern.join("|");
    if (!numbers.has(text)) numbers.set(text, numbers.size);
    return numbers.get(text) ?? 0;
  };
  /** @type {(fields: Fields) => number[][]} */
  const byClock = (fields) =>
    CLOCKS.map((clock) => combinations(fields).map((options) => numberOf(patternOf({ ...options, ...clock }))));
  /** @type {(timeZoneName: string) => string} */
  const zeroOffset = (timeZoneName) => formatter({ timeZoneName }).formatToParts(0).at(-1)?.value ?? "";
  const dates = combinations(DATE_FIELDS);
  return {
    dates: dates.map((options) => numberOf(patternOf(options))),
    joints: dates.map(joint).map((text) => (text === null ? -1 : numberOf([text]))),
    times: byClock(TIME_FIELDS),
    styles: byClock(STYLE_FIELDS),
    texts: [...numbers.keys()],
    zeroOffsets: { shortOffset: zeroOffset("shortOffset"), longOffset: zeroOffset("longOffset") },
    hasNarrowSpaces: formatter({ hour: "numeric" }).format(0).includes("\u202f"),
  };
}
