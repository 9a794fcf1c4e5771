// The SDK's sorting against that of Node.js. tests/languages runs the same cases in a plugin.

import assert from "node:assert/strict";
import { test } from "node:test";
import { SORTING } from "../../../tests/languages/engines/javascript/sorting.js";
import { installSort } from "../coracle/web/sort.js";

function outcomes() {
  /** @type {[string, unknown][]} */
  const found = [];
  for (const group of Object.values(SORTING)) {
    group((label, run) => {
      try {
        found.push([label, run()]);
      } catch (error) {
        found.push([label, /** @type {Error} */ (error).name]);
      }
    });
  }
  return found;
}

const expected = outcomes();
installSort();

test("every case has the result that it has in Node.js", () => {
  outcomes().forEach((outcome, at) => assert.deepEqual(outcome, expected[at]));
});

test("sorting after a push takes a linear number of comparisons", () => {
  let calls = 0;
  [...Array(1000).keys(), 500].sort((a, b) => (calls++, a - b));
  assert.ok(calls < 3000, `${calls}`);
});
