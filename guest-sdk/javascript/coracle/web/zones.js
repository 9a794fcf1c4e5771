// Looks up the offset and the names of a time zone, in the data that the build has embedded.

import { unsupported } from "./unsupported.js";

/** @typedef {[offset: number, longName: string, shortName: string]} Rule The offset is in seconds east of Greenwich. */

/**
 * @typedef {object} ZoneData
 * @property {Record<string, string>} names The zone of each name in lower case.
 * @property {Record<string, string>} periods The periods of each zone and alias of UTC, as `encodedPeriod` writes them.
 * @property {Rule[]} rules
 * @property {string} listed The names that `Intl.supportedValuesOf` returns, with spaces between them.
 * @property {boolean} hasOffsets Whether an offset such as `+05:30` counts as a zone.
 */

/** @typedef {{ name: string, ruleAt(milliseconds: number): Rule }} Zone */

/** The data ends with this year. The rules of every zone repeat annually from `REPEATING_YEAR` on. */
export const END_YEAR = 2100;
const REPEATING_YEAR = 2088;

// A period is its start and the number of its rule. Both have a fixed width, so a lookup needs no parsing.
const [TIME_DIGITS, RULE_DIGITS, RADIX] = [7, 3, 36];
const PERIOD_DIGITS = TIME_DIGITS + RULE_DIGITS;
const TIME_BIAS = 2 ** 33;

const DAY_MILLISECONDS = 86_400_000;
const DAYS_IN_400_YEARS = 146_097;
const MARCH = 2;

/** @type {Zone} */
export const UTC = { name: "UTC", ruleAt: () => [0, "Coordinated Universal Time", "UTC"] };

/** @type {(value: number, width: number) => string} */
const digits = (value, width) => value.toString(RADIX).padStart(width, "0");

/** @type {(seconds: number, rule: number) => string} */
export const encodedPeriod = (seconds, rule) => digits(seconds + TIME_BIAS, TIME_DIGITS) + digits(rule, RULE_DIGITS);

/** Moves a time after the data's end to a year in which the days since March fall on the same weekdays. */
function withinData(/** @type {number} */ time) {
  if (time < Date.UTC(END_YEAR, MARCH)) return time;
  const cycle = DAYS_IN_400_YEARS * DAY_MILLISECONDS;
  const near = new Date(time - Math.floor((time - Date.UTC(END_YEAR, MARCH)) / cycle) * cycle);
  const march = Date.UTC(near.getUTCFullYear() - Number(near.getUTCMonth() < MARCH), MARCH);
  for (let year = REPEATING_YEAR; ; year++) {
    const shift = march - Date.UTC(year, MARCH);
    if (shift % (7 * DAY_MILLISECONDS) === 0) return near.getTime() - shift;
  }
}

/** @type {(periods: string, time: number) => number} Returns the number of the rule at a time. */
function search(periods, time) {
  const wanted = digits(Math.max(Math.floor(withinData(time) / 1000) + TIME_BIAS, 0), TIME_DIGITS);
  let [low, high] = [0, periods.length / PERIOD_DIGITS];
  while (high - low > 1) {
    const middle = (low + high) >> 1;
    if (periods.slice(middle * PERIOD_DIGITS, middle * PERIOD_DIGITS + TIME_DIGITS) <= wanted) low = middle;
    else high = middle;
  }
  return parseInt(periods.slice(low * PERIOD_DIGITS + TIME_DIGITS, (low + 1) * PERIOD_DIGITS), RADIX);
}

/** Formats an offset other than zero, as in `GMT+05:30` or `GMT-8`. @param {number} offset @param {boolean} isLong */
export function offsetText(offset, isLong) {
  const size = Math.abs(offset);
  const [hours, minutes, seconds] = [Math.floor(size / 3600), Math.floor(size / 60) % 60, size % 60];
  const fields = [hours, minutes, seconds].slice(0, seconds ? 3 : minutes || isLong ? 2 : 1);
  const padded = fields.map((field, at) => `${field}`.padStart(at > 0 || isLong ? 2 : 1, "0"));
  return `GMT${offset < 0 ? "-" : "+"}${padded.join(":")}`;
}

/**
 * Returns the zone with a name, or throws as Node.js does.
 * @param {string} name
 * @param {ZoneData | undefined} data
 * @returns {Zone}
 */
export function zoneNamed(name, data) {
  if (name === UTC.name) return UTC;
  if (!data) unsupported(`this plugin lacks the time zone ${name}, because no source file has the word "timeZone"`);
  const key = name.toLowerCase();
  if (Object.hasOwn(data.names, key)) {
    const periods = data.periods[key] ?? data.periods[data.names[key]];
    return { name: data.names[key], ruleAt: (time) => data.rules[search(periods, time)] };
  }
  const [, sign, hours, minutes = "00"] = /^([+-])([01]\d|2[0-3])(?::?([0-5]\d))?$/.exec(name) ?? [];
  if (!data.hasOffsets || !sign) throw new RangeError(`Invalid time zone specified: ${name}`);
  const offset = Number(`${sign}1`) * (Number(hours) * 3600 + Number(minutes) * 60);
  if (offset === 0) return { ...zoneNamed("Etc/GMT", data), name: "+00:00" };
  /** @type {Rule} */
  const rule = [offset, offsetText(offset, true), offsetText(offset, false)];
  return { name: `${sign}${hours}:${minutes}`, ruleAt: () => rule };
}
