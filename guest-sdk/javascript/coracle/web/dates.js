// Implements `Intl.DateTimeFormat` for the locale `en-US` and all time zones.

import { DATE_FIELDS, STYLE_FIELDS, TIME_FIELDS, patternFor } from "./patterns.js";
import { lacksLocaleData } from "./unsupported.js";
import { UTC, offsetText, zoneNamed } from "./zones.js";

/** @import { Rule } from "./zones.js" */

/** @typedef {Record<string, any>} Options */
/** @typedef {(local: Date, rule: Rule) => string} Writer `local` has the zone's time in its UTC fields. */
/** @typedef {{ type: string, write: Writer, resolved: Options }} Part `resolved` has the options that describe it. */

export const AMERICAN = /^en(-US)?$/i;

const MONTHS = "January February March April May June July August September October November December".split(" ");
const WEEKDAYS = "Sunday Monday Tuesday Wednesday Thursday Friday Saturday".split(" ");
/** @type {Record<string, [style: string, before: string]>} */
const ERAS = { AD: ["short", "BC"], "Anno Domini": ["long", "Before Christ"], A: ["narrow", "B"] };
/** @type {Record<number, string>} The hour cycle, by its midnight. */
const CYCLES = { 0: "h23", 12: "h12", 24: "h24" };

/** @type {Record<string, (local: Date) => number>} */
const NUMBERS = {
  month: (local) => local.getUTCMonth() + 1,
  day: (local) => local.getUTCDate(),
  minute: (local) => local.getUTCMinutes(),
  second: (local) => local.getUTCSeconds(),
};

const DAY_OPTIONS = { year: "numeric", month: "numeric", day: "numeric" };
const CLOCK_OPTIONS = { hour: "numeric", minute: "numeric", second: "numeric" };

/** @returns {{ patterns?: import("./patterns.js").PatternData, zones?: import("./zones.js").ZoneData }} */
const embedded = () => Reflect.get(globalThis, "coracleIntl") ?? {};

/** @type {(type: string, width: number, read: (local: Date) => number) => Part} */
const numberPart = (type, width, read) => ({
  type,
  write: (local) => `${read(local)}`.padStart(width, "0"),
  resolved: { [type]: width === 2 ? "2-digit" : "numeric" },
});

/** @type {(type: string, sample: string, read: (local: Date) => string) => Part} */
function wordPart(type, sample, read) {
  const style = { 1: "narrow", 3: "short" }[sample.length];
  const write = (/** @type {Date} */ local) => read(local).slice(0, style ? sample.length : undefined);
  return { type, write, resolved: { [type]: style ?? "long" } };
}

/** @type {(sample: string, hasPeriod: boolean) => Part} */
function hourPart(sample, hasPeriod) {
  const [one, midnight] = sample.split(",");
  const part = numberPart("hour", one.length, (local) => local.getUTCHours() % (hasPeriod ? 12 : 24) || +midnight);
  const hourCycle = hasPeriod && +midnight === 0 ? "h11" : CYCLES[+midnight];
  return { ...part, resolved: { hourCycle, hour12: hasPeriod, ...part.resolved } };
}

/** @type {(style: string) => Writer} */
const zoneWriter = (style) => (_, rule) => {
  if (style === "long" || style === "short") return rule[style === "long" ? 1 : 2];
  return rule[0] ? offsetText(rule[0], style === "longOffset") : (embedded().patterns?.zeroOffsets[style] ?? "");
};

/** @type {(text: string, pattern: string[], options: Options) => Part} */
function partOf(text, pattern, options) {
  const [type, sample] = text.split("=");
  /** @type {(write: Writer, resolved?: Options) => Part} */
  const part = (write, resolved = {}) => ({ type, write, resolved });
  /** @param {Date} local */
  const year = (local) => Math.max(local.getUTCFullYear(), 1 - local.getUTCFullYear());
  switch (type) {
    case "literal":
      return part(() => sample);
    case "era":
      return part((local) => (local.getUTCFullYear() > 0 ? sample : ERAS[sample][1]), { era: ERAS[sample][0] });
    case "year":
      return sample.length === 2 ? numberPart(type, 2, (local) => year(local) % 100) : numberPart(type, 1, year);
    case "weekday":
      return wordPart(type, sample, (local) => WEEKDAYS[local.getUTCDay()]);
    case "hour":
      return hourPart(sample, /dayPeriod=/.test(`${pattern}`));
    case "dayPeriod":
      return part((local) => (local.getUTCHours() < 12 ? "AM" : "PM"));
    case "fractionalSecond": {
      const digits = (/** @type {Date} */ local) => `${local.getUTCMilliseconds()}`.padStart(3, "0");
      return part((local) => digits(local).slice(0, sample.length), { fractionalSecondDigits: sample.length });
    }
    case "timeZoneName": {
      const timeZoneName = options.timeZoneName ?? (sample === "UTC" ? "short" : "long");
      return part(zoneWriter(timeZoneName), { timeZoneName });
    }
    default:
      if (/^\d/.test(sample)) return numberPart(type, sample.length, NUMBERS[type]);
      return wordPart(type, sample, (local) => MONTHS[local.getUTCMonth()]);
  }
}

/**
 * Adds the fields that a method shows if the options name none.
 * @param {Options | undefined} given
 * @param {"date" | "time" | "all" | "any"} method `any` is the constructor.
 */
export function withDefaults(given, method) {
  /** @type {Options} */
  const options = {};
  for (const name in given) options[name] = given[name];
  const has = (/** @type {string[]} */ ...names) => names.some((name) => options[name] !== undefined);
  if ((method === "date" && has("timeStyle")) || (method === "time" && has("dateStyle"))) {
    throw new TypeError(`Invalid option : ${method === "date" ? "timeStyle" : "dateStyle"}`);
  }
  const hasDate = method !== "time" && has("weekday", "year", "month", "day");
  const hasTime = method !== "date" && has("dayPeriod", "hour", "minute", "second", "fractionalSecondDigits");
  if (hasDate || hasTime || has("dateStyle", "timeStyle")) return options;
  return Object.assign(options, method !== "time" && DAY_OPTIONS, /time|all/.test(method) && CLOCK_OPTIONS);
}

export class DateTimeFormat {
  #locale;
  #options;
  #zone;
  /** @type {Part[] | undefined} */
  #chosen;

  /** @param {string | string[]} [locales] @param {Options} [options] */
  constructor(locales, options) {
    this.#locale = (Array.isArray(locales) ? locales[0] : locales) ?? "en-US";
    this.#options = withDefaults(options, "any");
    const { timeZone } = this.#options;
    this.#zone = timeZone === undefined ? UTC : zoneNamed(`${timeZone}`, embedded().zones);
  }

  /** The parts are chosen at the first use, because a package may create a format that it never uses. */
  get #parts() {
    if (this.#chosen) return this.#chosen;
    if (!AMERICAN.test(this.#locale)) lacksLocaleData("Intl.DateTimeFormat", `the locale ${this.#locale}`);
    const pattern = patternFor(this.#options, embedded().patterns);
    return (this.#chosen = pattern.map((text) => partOf(text, pattern, this.#options)));
  }

  /** @param {Date | number} [date] */
  formatToParts(date) {
    const time = new Date(date === undefined ? Date.now() : Number(date)).getTime();
    if (isNaN(time)) throw new RangeError("Invalid time value");
    const rule = this.#zone.ruleAt(time);
    const local = new Date(time + rule[0] * 1000);
    if (isNaN(local.getTime())) lacksLocaleData("Intl.DateTimeFormat", "a local time beyond the range of Date");
    return this.#parts.map(({ type, write }) => ({ type, value: write(local, rule) }));
  }

  /** The function is bound, as in Node.js. */
  get format() {
    return (/** @type {Date | number | undefined} */ date) => {
      const text = this.formatToParts(date).reduce((start, { value }) => start + value, "");
      return embedded().patterns?.hasNarrowSpaces ? text : text.replaceAll("\u202f", " ");
    };
  }

  resolvedOptions() {
    const { dateStyle, timeStyle } = this.#options;
    const fields = Object.assign({}, ...this.#parts.map((part) => part.resolved));
    const { hourCycle, hour12 } = fields;
    const shown = dateStyle || timeStyle ? { hourCycle, hour12, dateStyle, timeStyle } : fields;
    const names = ["hourCycle", "hour12", ...Object.keys({ ...DATE_FIELDS, ...TIME_FIELDS, ...STYLE_FIELDS })];
    return {
      locale: this.#locale.length === 2 ? "en" : "en-US",
      calendar: "gregory",
      numberingSystem: "latn",
      timeZone: this.#zone.name,
      ...Object.fromEntries(names.filter((name) => shown[name] !== undefined).map((name) => [name, shown[name]])),
    };
  }
}
