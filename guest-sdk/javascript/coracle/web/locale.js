// The methods that take a locale. QuickJS passes over their arguments. These work as in `en-US` and UTC, or throw.

import { SENSITIVITIES, compared } from "./collation.js";

/** @typedef {string | string[] | undefined} Locales */
/** @typedef {Record<string, any> | undefined} Options */

const AMERICAN = /^en(-US)?$/i;

/** Languages that sort as English does. */
const PLAIN_ORDER = /^(?!fr-CA)(en|de|fr|it|nl|pt|id|ms|und)(-[a-z]{2})?$/i;

/** Languages that change case as English does. */
const PLAIN_CASE = /^(?!(tr|az|lt|el|hy)\b)/i;

const REMEDY = "Do that in the client, or use a package that includes the locale data";

/**
 * Throws unless the method can honour what it was given.
 * @param {string} method
 * @param {Locales} locales
 * @param {RegExp} known
 * @param {Options} [options]
 * @param {Record<string, unknown[]>} [allowed] The values of each option.
 */
function check(method, locales, known, options, allowed = {}) {
  const locale = Array.isArray(locales) ? locales[0] : locales;
  if (locale !== undefined && !known.test(locale)) throw new RangeError(`${method}() cannot honour the locale ${locale} in a state machine. ${REMEDY}`);
  for (const name in options) {
    const value = options[name];
    if (value === undefined || name === "localeMatcher" || allowed[name]?.includes(value)) continue;
    throw new RangeError(`${method}() cannot honour ${name}: ${JSON.stringify(value)} in a state machine. ${REMEDY}`);
  }
}

const EITHER = [true, false];
const COUNTS = Array.from({ length: 101 }, (_, count) => count);

const OF_ORDER = { sensitivity: Object.keys(SENSITIVITIES), numeric: EITHER, caseFirst: ["upper", "lower", "false"], usage: ["sort"], ignorePunctuation: [false] };
const OF_NUMBERS = { minimumFractionDigits: COUNTS, maximumFractionDigits: COUNTS, useGrouping: EITHER, style: ["decimal"] };
const OF_DATES = { timeZone: ["UTC", "Etc/UTC", "GMT"] };

/** The rules of a call without a locale, which sorts other scripts by their code points. */
const USUAL_ORDER = { sensitivity: "variant", numeric: false, caseFirst: "false", unknown() {} };

/** @type {(letter: string) => never} */
function unknown(letter) {
  throw new RangeError(`localeCompare() does not know where a locale sorts ${JSON.stringify(letter)} in a state machine. ${REMEDY}`);
}

/** @type {(number: number | bigint, locales: Locales, options: Options) => string} */
function numberText(number, locales, options) {
  check("toLocaleString", locales, AMERICAN, options, OF_NUMBERS);
  const least = options?.minimumFractionDigits ?? 0;
  const most = options?.maximumFractionDigits ?? Math.max(least, 3);
  if (least > most) throw new RangeError("minimumFractionDigits is more than maximumFractionDigits");
  const sign = number < 0 || Object.is(number, -0) ? "-" : "";
  if (typeof number === "number" && !isFinite(number)) return isNaN(number) ? "NaN" : `${sign}\u221e`;
  // The shortest digits are rounded, not the binary value as by `toFixed`.
  const [, before, after = "", exponent = "0"] = /(\d+)(?:\.(\d+))?(?:e(.+))?/.exec(String(number)) ?? [];
  const shift = BigInt(Number(exponent) - after.length + most);
  const exact = BigInt(before + after);
  const rounded = shift < 0 ? (exact / 10n ** (-shift - 1n) + 5n) / 10n : exact * 10n ** shift;
  const digits = String(rounded).padStart(most + 1, "0");
  const whole = digits.slice(0, digits.length - most);
  const fraction = digits.slice(whole.length).replace(/0+$/, "").padEnd(least, "0");
  return sign + (options?.useGrouping === false ? whole : whole.replace(/\B(?=(\d{3})+$)/g, ",")) + (fraction && `.${fraction}`);
}

/** @type {(date: Date) => string} Years before the first count backwards. */
const dayText = (date) => `${date.getUTCMonth() + 1}/${date.getUTCDate()}/${Math.max(date.getUTCFullYear(), 1 - date.getUTCFullYear())}`;

/** @type {(date: Date) => string} */
const timeText = (date) => `${date.getUTCHours() % 12 || 12}${date.toISOString().slice(-11, -5)} ${date.getUTCHours() < 12 ? "AM" : "PM"}`;

/** @type {(method: string, ...parts: ((date: Date) => string)[]) => (this: Date, locales: Locales, options: Options) => string} */
const ofDates = (method, ...parts) =>
  function (locales, options) {
    check(method, locales, AMERICAN, options, OF_DATES);
    return isNaN(this.getTime()) ? "Invalid Date" : parts.map((part) => part(this)).join(", ");
  };

/** @type {(method: string, plain: (this: string) => string) => (this: string, locales: Locales) => string} */
const ofCase = (method, plain) =>
  function (locales) {
    check(method, locales, PLAIN_CASE);
    return plain.call(this);
  };

const OF_NUMBER = {
  /** @this {number | bigint} @param {Locales} locales @param {Options} options */
  toLocaleString(locales, options) {
    return numberText(this.valueOf(), locales, options);
  },
};

const OF_LIST = {
  /** @this {ArrayLike<any>} @param {Locales} locales @param {Options} options */
  toLocaleString(locales, options) {
    return Array.from(this, (item) => item?.toLocaleString(locales, options)).join();
  },
};

const OF_DATE = {
  toLocaleString: ofDates("toLocaleString", dayText, timeText),
  toLocaleDateString: ofDates("toLocaleDateString", dayText),
  toLocaleTimeString: ofDates("toLocaleTimeString", timeText),
};

const OF_STRING = {
  toLocaleLowerCase: ofCase("toLocaleLowerCase", String.prototype.toLowerCase),
  toLocaleUpperCase: ofCase("toLocaleUpperCase", String.prototype.toUpperCase),

  /** @this {string} @param {unknown} other @param {Locales} locales @param {Options} options */
  localeCompare(other, locales, options) {
    if (locales === undefined && options === undefined) return compared(`${this}`, `${other}`, USUAL_ORDER);
    check("localeCompare", locales, PLAIN_ORDER, options, OF_ORDER);
    const { sensitivity = "variant", numeric = false, caseFirst = "false" } = options ?? {};
    return compared(`${this}`, `${other}`, { sensitivity, numeric, caseFirst, unknown: locales ? unknown : USUAL_ORDER.unknown });
  },
};

/** @type {Map<object, Record<string, Function>>} The methods by the prototype that gets them. */
export const LOCALE_METHODS = new Map(
  /** @type {[object, Record<string, Function>][]} */ ([
    [Number.prototype, OF_NUMBER],
    [BigInt.prototype, OF_NUMBER],
    [Array.prototype, OF_LIST],
    [Object.getPrototypeOf(Uint8Array.prototype), OF_LIST],
    [Date.prototype, OF_DATE],
    [String.prototype, OF_STRING],
  ]),
);
