// The SDK's parser of dates against that of Node.js.

import assert from "node:assert/strict";
import { test } from "node:test";
import { parseDate } from "../coracle/web/date-parser.js";

process.env.TZ = "UTC";

const DAYS = `2024-02-09|2024-2-9|2024-02-30|2024-02-00|2024-00-10|2024-02|2024|0099-02-09|+275760-09-13|-271821-04-20
  |-000000-01-01|-000001-01-01|2024/02/09|02/09/2024|2/9/24|13/02/2024|09.02.2024|20240209|9 Feb 2024|Feb. 9, 2024
  |09-Feb-2024|Friday, February 9, 2024|February 9th, 2024|Feb 2024|5|foo 1|`.split(/\s*\|/);
const TIMES = "|T10:05|t10:05:06|T00:00:00.0001|T24:00|T10| 10:05| 10:05:06.789| 9:05 pm| 12:05AM| 24:00| 10:05:60".split("|");
const ZONES = "|Z|z| UTC|+02|-0230| +02:00|+23:59| GMT+2| PST| CET| | (a (b))|+02:00[Europe/Oslo]".split("|");
const PIECES = [..."0123459-+:.,/ ()TZt\0\u00e9\u00a0", "00", "12", "24", "31", "60", "am", "pm", "mar", "GMT", "est", "at"];

const check = (text) => assert.equal(parseDate(text), Date.parse(text), JSON.stringify(text));

test("usual and unusual formats give the same time", () => {
  for (const day of DAYS) for (const time of TIMES) for (const zone of ZONES) check(day + time + zone);
});

test("so do damaged ones", () => {
  let seed = 1;
  const below = (limit) => (seed = (seed * 48_271) % 2_147_483_647) % limit;
  const pick = (values) => values[below(values.length)];
  for (let round = 0; round < 30_000; round++) {
    const letters = [...(pick(DAYS) + pick(TIMES) + pick(ZONES))];
    for (let edits = below(3); edits >= 0; edits--) letters.splice(below(letters.length + 1), below(3), pick(PIECES));
    check(letters.join(""));
  }
});
