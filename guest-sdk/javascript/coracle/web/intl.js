// Assembles `Intl`. It has every member that Node.js has, so that no package silently takes a fallback in a plugin.

import { DateTimeFormat } from "./dates.js";
import { compareText, numberText } from "./locale.js";
import { lacksLocaleData } from "./unsupported.js";

/** @import { Locales, Options } from "./locale.js" */

class NumberFormat {
  /** @param {Locales} locales @param {Options} options */
  constructor(locales, options) {
    /** @param {unknown} value */
    const format = (value) => {
      if (typeof value === "string") lacks("NumberFormat", "a string");
      return numberText(typeof value === "bigint" ? value : Number(value), locales, options);
    };
    Object.defineProperty(this, "format", { value: format });
  }
}

class Collator {
  /** @param {Locales} locales @param {Options} options */
  constructor(locales, options) {
    /** @type {(left: unknown, right: unknown) => number} */
    const compare = (left, right) => compareText(`${left}`, `${right}`, locales ?? "en", options);
    Object.defineProperty(this, "compare", { value: compare });
  }
}

/** @type {(name: string, feature: string) => never} */
const lacks = (name, feature) => lacksLocaleData(`Intl.${name}`, feature);

const SERVICE = ["resolvedOptions"];
const FORMAT = [...SERVICE, "format", "formatToParts"];
const RANGES = ["formatRange", "formatRangeToParts"];
const LOCALE_INFO = ["Calendars", "Collations", "HourCycles", "NumberingSystems", "TextInfo", "TimeZones", "WeekInfo"];
const LOCALE = [
  ..."baseName calendar caseFirst collation hourCycle language numberingSystem numeric region script".split(" "),
  ...["maximize", "minimize", "toString"],
  ...LOCALE_INFO.flatMap((name) => [`get${name}`, name[0].toLowerCase() + name.slice(1)]),
];

/** @type {Record<string, [Class: any, missing: string[]]>} The members that fail when they are read. */
const CLASSES = {
  Collator: [Collator, SERVICE],
  DateTimeFormat: [DateTimeFormat, RANGES],
  DisplayNames: [class {}, [...SERVICE, "of"]],
  DurationFormat: [class {}, FORMAT],
  ListFormat: [class {}, FORMAT],
  Locale: [class {}, LOCALE],
  NumberFormat: [NumberFormat, [...SERVICE, "formatToParts", ...RANGES]],
  PluralRules: [class {}, [...SERVICE, "select", "selectRange"]],
  RelativeTimeFormat: [class {}, FORMAT],
  Segmenter: [class {}, [...SERVICE, "segment"]],
};

/** @type {Record<string, any>} */
export const INTL = {
  getCanonicalLocales: () => lacksLocaleData("Intl", "getCanonicalLocales"),
  /** @param {string} key */
  supportedValuesOf(key) {
    const zones = key === "timeZone" && Reflect.get(globalThis, "coracleIntl")?.zones;
    return zones ? zones.listed.split(" ") : lacks("supportedValuesOf", JSON.stringify(key));
  },
};

for (const [name, [Class, missing]] of Object.entries(CLASSES)) {
  for (const member of missing) {
    const fail = () => lacks(name, member);
    // Reading a method is harmless, and packages do so to detect it. Only `Locale` has properties.
    Object.defineProperty(Class.prototype, member, name === "Locale" ? { get: fail } : { value: fail });
  }
  Class.supportedLocalesOf = () => lacks(name, "supportedLocalesOf");
  // The older classes also work without `new`.
  INTL[name] = new Proxy(Class, { apply: (_, __, given) => new Class(...given) });
}
