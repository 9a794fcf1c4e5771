// Compares the zones that the build has embedded with those of Node.js, at the changes that the IANA database lists.
// The input has one line per zone: its name, and the times of its changes.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { cachedZones } from "./coracle/build/zones.js";
import { patternData } from "./coracle/build/patterns.js";
import { DateTimeFormat } from "./coracle/web/dates.js";

globalThis.coracleIntl = { patterns: patternData(), zones: cachedZones() };

let compared = 0;
for (const line of readFileSync(0, "utf8").trim().split("\n")) {
  const [timeZone, ...changes] = line.split(" ");
  const times = [0, ...changes.flatMap((time) => [time - 1, Number(time)])];
  const texts = (Format) => {
    try {
      const { format } = new Format("en-US", { timeZone, dateStyle: "short", timeStyle: "full" });
      return times.map((time) => format(time * 1000));
    } catch (error) {
      return error.name;
    }
  };
  assert.deepEqual(texts(DateTimeFormat), texts(Intl.DateTimeFormat), timeZone);
  compared += times.length;
}
assert.ok(compared > 50_000, `${compared}`);
