import assert from "node:assert/strict";
import { test } from "node:test";
import { localeWarning } from "../coracle/locale-warning.js";

function uses(bundle, file = "main.js", mainSource = "") {
  const map = { findEntry: (line) => ({ originalSource: file, originalLine: line }) };
  return localeWarning(bundle, map, mainSource)?.match(/(?<=^ {2}).*/gm);
}

test("each changed method is named with its file and line", () => {
  for (const [code, method] of [
    ["a.localeCompare(b) || a.localeCompare(c)", "localeCompare"],
    ["day?.toLocaleDateString()", "toLocaleDateString"],
    ['day["toLocaleTimeString"]()', "toLocaleTimeString"],
    ["/* @__PURE__ */ new Date().toLocaleString()", "toLocaleString"],
    ["Number.prototype.toLocaleString.call(1)", "toLocaleString"],
    ['name.toLocaleUpperCase("tr")', "toLocaleUpperCase"],
  ]) {
    assert.deepEqual(uses(`\n${code}`), [`main.js:2: ${method}`]);
  }
  assert.deepEqual(uses("a.localeCompare(b)", "node_modules/a/b.js"), ["node_modules/a/b.js:1: localeCompare"]);
});

test("comments, unchanged calls and the SDK's own code give no warning", () => {
  for (const code of ["// a.localeCompare(b)", "/**\n * a.localeCompare(b)\n */", "name.toLocaleLowerCase()"]) {
    assert.equal(uses(code), undefined, code);
  }
  assert.equal(uses("item.toLocaleString()", "coracle/web/locale.js"), undefined);
});

test("a comment in the main file turns the warning off", () => {
  assert.equal(uses("a.localeCompare(b)", "sort.js", "// coracle: locale results checked"), undefined);
});

test("a long list is shortened", () => {
  assert.deepEqual(uses("a.localeCompare(b)\n".repeat(25)).slice(19), ["main.js:25: localeCompare", "and 5 more"]);
});
