// Chooses the pattern for the options of an `Intl.DateTimeFormat`, from the data that the build has embedded.

import { lacksLocaleData } from "./unsupported.js";

/** @typedef {Record<string, unknown[]>} Fields The values of some options. */

/** @typedef {string[]} Pattern The parts of `SAMPLE`, such as `month=Feb`. An hour also has its text at midnight. */

/**
 * @typedef {object} PatternData The numbers are positions in `texts`.
 * @property {string[]} texts Patterns, with `|` between their parts.
 * @property {number[]} dates By the position of the options in `DATE_FIELDS`.
 * @property {number[]} joints The text between each date and a time, or -1.
 * @property {number[][]} times By the clock, and by the position in `TIME_FIELDS`.
 * @property {number[][]} styles By the clock, and by the position in `STYLE_FIELDS`.
 * @property {Record<string, string>} zeroOffsets
 * @property {boolean} hasNarrowSpaces Whether `format` keeps the U+202F that `formatToParts` has before AM and PM.
 */

/** A Tuesday whose fields all have one digit, so that its text shows which are padded. */
export const SAMPLE = Date.UTC(2003, 1, 4, 1, 5, 6, 789);

const NUMBERS = [undefined, "numeric", "2-digit"];
const WORDS = ["short", "long", "narrow"];
const STYLES = [undefined, "short", "medium", "long", "full"];

/** @type {Fields} */
export const DATE_FIELDS = {
  weekday: [undefined, ...WORDS],
  era: [undefined, ...WORDS],
  year: NUMBERS,
  month: [...NUMBERS, ...WORDS],
  day: NUMBERS,
};

/** @type {Fields} */
export const TIME_FIELDS = {
  hour: NUMBERS,
  minute: NUMBERS,
  second: NUMBERS,
  fractionalSecondDigits: [undefined, 1, 2, 3],
  timeZoneName: [undefined, "short"],
};

/** @type {Fields} */
export const STYLE_FIELDS = { dateStyle: STYLES, timeStyle: STYLES };

/** @type {{ hour12?: boolean, hourCycle?: string }[]} */
export const CLOCKS = [
  {},
  { hour12: true },
  { hour12: false },
  ...["h11", "h12", "h23", "h24"].map((hourCycle) => ({ hourCycle })),
];

/** @type {Fields} The options that select no pattern. */
const OTHER_FIELDS = {
  timeZoneName: [undefined, "short", "long", "shortOffset", "longOffset"],
  hourCycle: CLOCKS.map((clock) => clock.hourCycle),
  calendar: [undefined, "gregory"],
  numberingSystem: [undefined, "latn"],
  formatMatcher: [undefined, "best fit"],
  dayPeriod: [undefined],
};

/** Matches a pattern in which ICU labels a field that fits nowhere, as in `1 AM (second: 6)` or `13h`. */
const LABELLED = /literal=[^|]*[(h\u251c]/;

/** @type {(feature: string) => never} */
const lacks = (feature) => lacksLocaleData("Intl.DateTimeFormat", feature);

/** @type {(fields: Fields, options: Record<string, unknown>) => number} Is 0 if none of the options is set. */
const positionOf = (fields, options) =>
  Object.entries(fields).reduce((position, [name, values]) => {
    const at = values.indexOf(options[name]);
    return at < 0 ? lacks(`${name}: ${JSON.stringify(options[name])}`) : position * values.length + at;
  }, 0);

/** @type {(options: Record<string, unknown>, data: PatternData | undefined) => Pattern} */
export function patternFor(options, data) {
  if (!data) lacks("options that the build could not see");
  positionOf(OTHER_FIELDS, options);
  const { hour12, hourCycle, timeZoneName } = options;
  const clock = CLOCKS.findIndex((it) =>
    hour12 === undefined ? it.hourCycle === hourCycle : it.hour12 === Boolean(hour12),
  );
  /** @param {number} number */
  const parts = (number) => (LABELLED.test(data.texts[number]) ? lacks("these fields") : data.texts[number].split("|"));
  const style = positionOf(STYLE_FIELDS, options);
  const date = positionOf(DATE_FIELDS, options);
  const time = positionOf(TIME_FIELDS, { ...options, timeZoneName: timeZoneName && "short" });
  if (style > 0 && date + time > 0) throw new TypeError("dateStyle and timeStyle exclude the other options");
  if (style > 0) return parts(data.styles[clock][style]);
  if (time === 0) return parts(data.dates[date]);
  if (date === 0) return parts(data.times[clock][time]);

  const isOnlyZone = time === 1;
  const isOnlyWeekday = !options.year && !options.month && !options.day;
  // ICU has patterns of its own for a weekday with a time. Only the usual ones are the sum of their parts.
  const isUsualTime = options.hour && !options.fractionalSecondDigits && !timeZoneName;
  if (data.joints[date] < 0 || (isOnlyWeekday && !isUsualTime)) lacks("this combination of a date and a time");
  const ending = isOnlyZone ? ["timeZoneName=UTC"] : parts(data.times[clock][time]);
  return [...parts(data.dates[date]), ...parts(data.joints[date]), ...ending];
}
