// Replaces the locale methods, whose arguments QuickJS ignores. The replacements use `en-US`, and fail the call for
// unsupported arguments.

import { SENSITIVITIES, compared } from "./collation.js";
import { AMERICAN, DateTimeFormat, withDefaults } from "./dates.js";
import { lacksLocaleData } from "./unsupported.js";

/** @typedef {string | string[] | undefined} Locales */
/** @typedef {Record<string, any> | undefined} Options */

/** Languages that sort as English does. */
const PLAIN_ORDER = /^(?!fr-CA)(en|de|fr|it|nl|pt|id|ms|und)(-[a-z]{2})?$/i;

/** Languages that change case as English does. */
const PLAIN_CASE = /^(?!(tr|az|lt|el|hy)\b)/i;

/**
 * Fails the call if the locale or an option is not supported.
 * @param {string} method
 * @param {Locales} locales
 * @param {RegExp} known
 * @param {Options} [options]
 * @param {Record<string, unknown[]>} [allowed] The values of each option.
 */
function check(method, locales, known, options, allowed = {}) {
  const locale = Array.isArray(locales) ? locales[0] : locales;
  if (locale !== undefined && !known.test(locale)) lacksLocaleData(`${method}()`, `the locale ${locale}`);
  for (const name in options) {
    const value = options[name];
    if (value === undefined || name === "localeMatcher" || allowed[name]?.includes(value)) continue;
    lacksLocaleData(`${method}()`, `${name}: ${JSON.stringify(value)}`);
  }
}

const EITHER = [true, false];
const COUNTS = Array.from({ length: 101 }, (_, count) => count);

const COLLATION_OPTIONS = {
  sensitivity: Object.keys(SENSITIVITIES),
  numeric: EITHER,
  caseFirst: ["upper", "lower", "false"],
  usage: ["sort"],
  ignorePunctuation: [false],
};
const NUMBER_OPTIONS = {
  minimumFractionDigits: COUNTS,
  maximumFractionDigits: COUNTS,
  useGrouping: EITHER,
  style: ["decimal"],
};

/** The rules of a call without a locale, which sorts other scripts by their code points. */
const USUAL_ORDER = { sensitivity: "variant", numeric: false, caseFirst: "false", unknown() {} };

/** @type {(letter: string) => never} */
const unknown = (letter) => lacksLocaleData("localeCompare()", `the character ${JSON.stringify(letter)}`);

/** @type {(left: string, right: string, locales: Locales, options: Options) => number} */
export function compareText(left, right, locales, options) {
  if (locales === undefined && options === undefined) return compared(left, right, USUAL_ORDER);
  check("localeCompare", locales, PLAIN_ORDER, options, COLLATION_OPTIONS);
  const { sensitivity = "variant", numeric = false, caseFirst = "false" } = options ?? {};
  return compared(left, right, { sensitivity, numeric, caseFirst, unknown: locales ? unknown : USUAL_ORDER.unknown });
}

/** @type {(number: number | bigint, locales: Locales, options: Options) => string} */
export function numberText(number, locales, options) {
  check("toLocaleString", locales, AMERICAN, options, NUMBER_OPTIONS);
  const minDigits = options?.minimumFractionDigits ?? 0;
  const maxDigits = options?.maximumFractionDigits ?? Math.max(minDigits, 3);
  if (minDigits > maxDigits) throw new RangeError("minimumFractionDigits is more than maximumFractionDigits");
  const sign = number < 0 || Object.is(number, -0) ? "-" : "";
  if (typeof number === "number" && !isFinite(number)) return isNaN(number) ? "NaN" : `${sign}\u221e`;
  // Round the shortest decimal representation. `toFixed` would round the binary value instead.
  const [, before, after = "", exponent = "0"] = /(\d+)(?:\.(\d+))?(?:e(.+))?/.exec(String(number)) ?? [];
  const shift = BigInt(Number(exponent) - after.length + maxDigits);
  const exact = BigInt(before + after);
  const rounded = shift < 0 ? (exact / 10n ** (-shift - 1n) + 5n) / 10n : exact * 10n ** shift;
  const digits = String(rounded).padStart(maxDigits + 1, "0");
  const whole = digits.slice(0, digits.length - maxDigits);
  const fraction = digits.slice(whole.length).replace(/0+$/, "").padEnd(minDigits, "0");
  return (
    sign +
    (options?.useGrouping === false ? whole : whole.replace(/\B(?=(\d{3})+$)/g, ",")) +
    (fraction && `.${fraction}`)
  );
}

/** @type {(date: Date) => string} Formats a date as M/D/Y. Years before year 1 are shown as BC years. */
const dayText = (date) =>
  `${date.getUTCMonth() + 1}/${date.getUTCDate()}/${Math.max(date.getUTCFullYear(), 1 - date.getUTCFullYear())}`;

/** @type {(date: Date) => string} */
const timeText = (date) =>
  `${date.getUTCHours() % 12 || 12}${date.toISOString().slice(-11, -5)} ${date.getUTCHours() < 12 ? "AM" : "PM"}`;

/**
 * @type {(method: string, fields: "date" | "time" | "all", ...parts: ((date: Date) => string)[]) => (this: Date,
 *   locales: Locales, options: Options) => string}
 */
const dateMethod = (method, fields, ...parts) =>
  function (locales, options) {
    check(method, locales, AMERICAN);
    if (isNaN(this.getTime())) return "Invalid Date";
    // Without options, a plugin needs no embedded patterns.
    if (options === undefined) return parts.map((part) => part(this)).join(", ");
    return new DateTimeFormat(locales, withDefaults(options, fields)).format(this);
  };

/** @type {(method: string, plain: (this: string) => string) => (this: string, locales: Locales) => string} */
const caseMethod = (method, plain) =>
  function (locales) {
    check(method, locales, PLAIN_CASE);
    return plain.call(this);
  };

const NUMBER_METHODS = {
  /** @this {number | bigint} @param {Locales} locales @param {Options} options */
  toLocaleString(locales, options) {
    return numberText(this.valueOf(), locales, options);
  },
};

const LIST_METHODS = {
  /** @this {ArrayLike<any>} @param {Locales} locales @param {Options} options */
  toLocaleString(locales, options) {
    return Array.from(this, (item) => item?.toLocaleString(locales, options)).join();
  },
};

const DATE_METHODS = {
  toLocaleString: dateMethod("toLocaleString", "all", dayText, timeText),
  toLocaleDateString: dateMethod("toLocaleDateString", "date", dayText),
  toLocaleTimeString: dateMethod("toLocaleTimeString", "time", timeText),
};

const STRING_METHODS = {
  toLocaleLowerCase: caseMethod("toLocaleLowerCase", String.prototype.toLowerCase),
  toLocaleUpperCase: caseMethod("toLocaleUpperCase", String.prototype.toUpperCase),

  /** @this {string} @param {unknown} other @param {Locales} locales @param {Options} options */
  localeCompare(other, locales, options) {
    return compareText(`${this}`, `${other}`, locales, options);
  },
};

/**
 * The replacement methods, keyed by the prototype on which they are installed.
 * @type {Map<object, Record<string, Function>>}
 */
export const LOCALE_METHODS = new Map(
  /** @type {[object, Record<string, Function>][]} */ ([
    [Number.prototype, NUMBER_METHODS],
    [BigInt.prototype, NUMBER_METHODS],
    [Array.prototype, LIST_METHODS],
    [Object.getPrototypeOf(Uint8Array.prototype), LIST_METHODS],
    [Date.prototype, DATE_METHODS],
    [String.prototype, STRING_METHODS],
  ]),
);
