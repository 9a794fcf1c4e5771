// The SDK's `Intl` against that of Node.js.

import assert from "node:assert/strict";
import { test } from "node:test";
import { patternData } from "../coracle/build/patterns.js";
import { zoneData } from "../coracle/build/zones.js";
import { INTL } from "../coracle/web/intl.js";
import { LOCALE_METHODS } from "../coracle/web/locale.js";
import { CLOCKS, DATE_FIELDS, STYLE_FIELDS, TIME_FIELDS } from "../coracle/web/patterns.js";
import { onUnsupported } from "../coracle/web/unsupported.js";

const ZONES = ["America/New_York", "Asia/Kolkata", "Australia/Lord_Howe", "Africa/Casablanca", "Pacific/Apia", "Etc/GMT"];

globalThis.coracleIntl = { patterns: patternData(), zones: zoneData(ZONES) };

let seed = 1;
const below = (limit) => (seed = (seed * 48_271) % 2_147_483_647) % limit;
const pick = (values) => values[below(values.length)];
const some = (fields) => Object.fromEntries(Object.entries(fields).map(([name, values]) => [name, below(3) ? pick(values) : undefined]));
const anyTime = () => Date.UTC(pick([-50, 1800, 1880, 1940, 1990, 2060, 2390, 9000]) + below(60), 0, 1, 0, 0, below(366 * 86_400), below(1000));

function anyOptions() {
  const names = { timeZoneName: ["short", "long", "shortOffset", "longOffset", undefined] };
  const fields = pick([[STYLE_FIELDS], [DATE_FIELDS], [TIME_FIELDS, names], [DATE_FIELDS, names], [DATE_FIELDS, TIME_FIELDS, names]]);
  return Object.assign({ timeZone: pick([undefined, ...ZONES]) ?? "UTC" }, pick(CLOCKS), ...fields.map(some));
}

test("a format gives what Node.js gives, or is unsupported", () => {
  let [unsupported, compared] = [0, 0];
  onUnsupported(() => unsupported++);
  const outcome = (run) => {
    try {
      return run();
    } catch (error) {
      return error.name;
    }
  };
  for (let round = 0; round < 1500; round++) {
    const [options, date] = [anyOptions(), new Date(anyTime())];
    const method = pick(["toLocaleString", "toLocaleDateString", "toLocaleTimeString"]);
    const results = (intl, methods) => {
      const format = new intl.DateTimeFormat("en-US", options);
      return [format.format(date), format.formatToParts(date), format.resolvedOptions(), outcome(() => methods[method].call(date, "en-US", options))];
    };
    const before = unsupported;
    const ours = outcome(() => results(INTL, LOCALE_METHODS.get(Date.prototype)));
    if (unsupported > before) continue;
    const theirs = results(Intl, Date.prototype);
    assert.deepEqual(ours, theirs, `${method} ${JSON.stringify(options)} ${date.toISOString()}`);
    compared++;
  }
  assert.ok(compared > 1000, `${compared}`);
});

test("names of zones are resolved as in Node.js", () => {
  for (const timeZone of ["america/new_york", "Asia/Kolkata", "Mars/Olympus", "constructor", "+05:30", "-08", ""]) {
    const resolve = (intl) => {
      try {
        return intl.DateTimeFormat("en", { timeZone }).resolvedOptions().timeZone;
      } catch (error) {
        return String(error);
      }
    };
    assert.equal(resolve(INTL), resolve(Intl));
  }
});

test("every member of Intl exists, and a missing feature is reported even if its error is caught", () => {
  const members = (object) => Object.getOwnPropertyNames(object);
  for (const name of members(Intl)) {
    assert.ok(name in INTL, name);
    const instance = Intl[name].prototype && new INTL[name]();
    for (const member of members(Intl[name].prototype ?? {})) assert.ok(member in instance || /variants|firstDay/.test(member), `${name}.${member}`);
  }
  const reported = [];
  onUnsupported((error) => reported.push(error.message));
  const german = new INTL.DateTimeFormat("de");
  const uses = [() => german.format(0), () => new INTL.PluralRules().select(1), () => new INTL.Locale("en").weekInfo];
  for (const use of uses) assert.throws(use, RangeError);
  assert.deepEqual(reported.map((message) => /support (.*) in a state/.exec(message)[1]), ["the locale de", "select", "weekInfo"]);
});

test("numbers and text use the rules of the locale methods", () => {
  assert.equal(new INTL.NumberFormat("en-US", { maximumFractionDigits: 1 }).format(1234.56), "1,234.6");
  assert.deepEqual(["a10", "B", "a9"].sort(new INTL.Collator("en", { numeric: true }).compare), ["a9", "a10", "B"]);
});
