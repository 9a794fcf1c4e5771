// Answers with the results of a group of cases. coracle: locale results checked

import Chance from "chance";
import { LANGUAGE } from "./language.js";
import { PACKAGES } from "./packages.js";
import { SORTING } from "./sorting.js";

export const GROUPS = { ...LANGUAGE, ...PACKAGES, ...SORTING };

const chance = new Chance();
const started = new Date();

/** @type {(run: () => unknown) => string} */
function outcome(run) {
  try {
    return JSON.stringify(run(), (_, value) => {
      const isSpecial = typeof value === "number" && (!isFinite(value) || Object.is(value, -0));
      return isSpecial ? `${1 / value}:${value}` : typeof value === "bigint" ? `${value}n` : value;
    });
  } catch (error) {
    return error.name;
  }
}

/** Features that a plugin lacks. Each must fail the call, although its error is caught. */
const TRIALS = {
  locale: () => new Intl.DateTimeFormat("de-DE").format(0),
  currency: () => (5).toLocaleString("en-US", { style: "currency", currency: "EUR" }),
  plural: () => new Intl.PluralRules("en").select(1),
  // eslint-disable-next-line @typescript-eslint/no-require-imports
  file: () => require(["./", "rates.json"].join("")),
};

export default class Cases {
  static command = String;
  static query = String;

  apply(name) {
    if (name in GROUPS) return this.query(name);
    return name === "id" ? `${chance.guid()} ${started.getTime()}` : outcome(TRIALS[name]);
  }

  query(group) {
    const lines = [];
    GROUPS[group]((label, run) => lines.push(`${label}: ${outcome(run)}`));
    return lines.join("\n");
  }
}
