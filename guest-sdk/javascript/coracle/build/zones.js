// Copies the time zones of the Node.js that runs the build, so that a plugin has the rules that its unit tests had.

import { createHash } from "node:crypto";
import { mkdirSync, readFileSync, renameSync, writeFileSync } from "node:fs";
import { END_YEAR, encodedPeriod } from "../web/zones.js";
import { ZONE_ALIASES } from "./zone-aliases.js";

/** @import { Rule, ZoneData } from "../web/zones.js" */

const CACHE = "node_modules/.cache/coracle";

const [DAY, WEEK] = [86_400, 7 * 86_400];
const WEEKDAYS = ["Thu", "Fri", "Sat", "Sun", "Mon", "Tue", "Wed"];

/** @type {(year: number) => number} The first Wednesday of a year, at noon. Clocks rarely change in midweek. */
const startOf = (year) => Math.floor(Date.UTC(year, 0, 7) / 1000 / WEEK) * WEEK - DAY / 2;

/** No zone changes before `FIRST`, or returns to an earlier offset before `SEASONS`. */
const [FIRST, SEASONS, END] = [1840, 1900, END_YEAR + 1].map(startOf);

/**
 * Returns the data of all zones. Reading them takes several seconds, so the result is cached for each Node.js.
 * @returns {ZoneData}
 */
export function cachedZones() {
  const inputs = [process.versions, ZONE_ALIASES, END_YEAR, ...[zoneData, periodsOf, encodedPeriod].map(String)];
  const file = `${CACHE}/zones-${createHash("sha256").update(JSON.stringify(inputs)).digest("hex")}.json`;
  try {
    return JSON.parse(readFileSync(file, "utf8"));
  } catch {
    // There is no usable copy yet.
  }
  const data = zoneData([...Intl.supportedValuesOf("timeZone"), ...ZONE_ALIASES]);
  try {
    mkdirSync(CACHE, { recursive: true });
    writeFileSync(`${file}.${process.pid}`, JSON.stringify(data));
    renameSync(`${file}.${process.pid}`, file);
  } catch {
    // A read-only directory only makes the next build slower.
  }
  return data;
}

/** @type {(timeZone: string) => string | undefined} */
function resolved(timeZone) {
  try {
    return new Intl.DateTimeFormat("en-US", { timeZone }).resolvedOptions().timeZone;
  } catch {
    return undefined;
  }
}

/** @type {(names: string[]) => ZoneData} */
export function zoneData(names) {
  const listed = Intl.supportedValuesOf("timeZone").join(" ");
  /** @type {ZoneData} */
  const data = { names: {}, periods: {}, rules: [], listed, hasOffsets: resolved("+01:00") !== undefined };
  /** @type {Map<string, number>} */
  const numbers = new Map();
  /** @param {Rule} rule */
  const numberOf = (rule) => {
    if (!numbers.has(`${rule}`)) numbers.set(`${rule}`, data.rules.push(rule) - 1);
    return numbers.get(`${rule}`) ?? 0;
  };
  for (const name of names) {
    const zone = resolved(name);
    if (zone === undefined) continue;
    data.names[name.toLowerCase()] = zone;
    // The aliases of UTC differ in their displayed names.
    const key = zone === "UTC" ? name.toLowerCase() : zone;
    data.periods[key] ??= Array.from(periodsOf(name), ([from, rule]) => encodedPeriod(from, numberOf(rule))).join("");
  }
  return data;
}

/**
 * Yields the start of each period of a zone, in seconds. `Intl` cannot list them, so this function compares
 * consecutive weeks, and bisects those that differ. The tests check the result against the IANA database.
 * @param {string} timeZone
 * @returns {Generator<[number, Rule]>}
 */
function* periodsOf(timeZone) {
  /** @type {Intl.DateTimeFormatOptions} */
  const clock = { timeZone, weekday: "short", hour: "2-digit", minute: "2-digit", second: "2-digit", hourCycle: "h23" };
  const [long, short] = /** @type {const} */ (["long", "short"]).map((timeZoneName) => {
    const { format } = new Intl.DateTimeFormat("en-US", { ...clock, timeZoneName });
    return (/** @type {number} */ time) => format(time * 1000);
  });
  /** @type {(time: number, text?: string) => [number, string]} */
  const offsetAndName = (time, text = long(time)) => {
    const [, weekday, hour, minute, second, name] = /^(\w+)\W+(\d+):(\d+):(\d+)\W+(.*)/.exec(text) ?? [];
    const ahead = WEEKDAYS.indexOf(weekday) * DAY + Number(hour) * 3600 + Number(minute) * 60 + Number(second) - time;
    return [ahead - Math.round(ahead / WEEK) * WEEK, name];
  };
  /** @type {(time: number) => [number, Rule]} */
  const periodFrom = (time) => [time, [...offsetAndName(time), offsetAndName(time, short(time))[1]]];

  yield periodFrom(FIRST);
  for (let [time, text] = [FIRST, long(FIRST)]; time < END; ) {
    let start = time;
    time += time < SEASONS ? 52 * WEEK : WEEK;
    const before = text;
    text = long(time);
    if (text === before) continue;
    const last = `${offsetAndName(time, text)}`;
    for (let current; (current = `${offsetAndName(start)}`) !== last; ) {
      let end = time;
      while (end - start > 1) {
        const middle = Math.floor((start + end) / 2);
        if (`${offsetAndName(middle)}` === current) start = middle;
        else end = middle;
      }
      yield periodFrom((start = end));
    }
  }
}
