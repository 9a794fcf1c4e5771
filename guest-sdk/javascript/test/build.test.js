// The assumptions that build.js makes about the SDK's source.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

const sourceOf = (file) => readFileSync(new URL(`../${file}`, import.meta.url), "utf8");

test("the build recognizes a bundle that contains the class Table", () => {
  const [, pattern] = /^const HAS_TABLES = \/(.*)\/;$/m.exec(sourceOf("build.js"));
  const [, message] = /^const MISPLACED = "(.*)";$/m.exec(sourceOf("coracle/table.js"));
  assert.match(message, new RegExp(pattern));
});
