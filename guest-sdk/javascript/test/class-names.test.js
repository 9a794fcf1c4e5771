// Classes keep the names that the bundler would change.

import assert from "node:assert/strict";
import { test } from "node:test";
import { revealed, withClassNames } from "../coracle/rewrite.js";
import "../coracle/classes.js";

const always = () => true;

function nameOf(definition) {
  const code = withClassNames(revealed(`var Paid2 = ${definition}`, always), always, () => "Paid");
  return new Function(`${code}\nreturn Paid2.name;`)();
}

test("a renamed class has its original name", () => {
  assert.equal(nameOf("class {\n};"), "Paid");
  assert.equal(nameOf("class extends Error {\n};"), "Paid");
  assert.equal(nameOf("class _Paid extends Object(Error) {\n  #cents = 0;\n};"), "Paid");
});

test("a name that the author chose stays", () => {
  assert.equal(nameOf("class Other {\n};"), "Other");
  assert.equal(nameOf('class _Paid {\n  static get name() {\n    return "own";\n  }\n};'), "own");
});

test("an extends clause of several lines stays valid", () => {
  assert.doesNotThrow(() => nameOf("class extends Object(function() {\n}) {\n};"));
});
