// Corrects defects in the machine code of QuickJS. Each replacement has the original's length, so no offset changes.

/** The version of componentize-qjs whose code the corrections match. */
const ENGINE_VERSION = "0.5.0";

const CORRECTIONS = [
  {
    // `js_bigint_float64_cmp` ignores the common sign when the exponents differ, so `-5n < -100.5` is true.
    // if (a != b) return a < b ? -1 : 1
    faulty: "28020c 2200 2005 41ff07 6b 2202 47 0440 417f 4101 2000 2002 48 1b 2102 0c01 05 0b",
    // if (a - b) return (a - b < 0) ^ isNegative ? -1 : 1
    correct: "28020c 2005 41ff07 6b 6b 2202 0440 417f 4101 2002 4100 48 2003 73 1b 2102 0c01 0b",
  },
  {
    // `js_eq_slow` takes a long concatenation (tag -6) and a flat string (tag -7) for different types in `==`.
    // With a string on the right: if (left == right) compare; bit = left + 9; if (bit > 17) go on, which no tag does.
    faulty: "2204 4107 6a 4101 4d 0440 2001 2004 46 0d06 2001 4109 6a 2203 4111 4b 0d09",
    // With a string on the right: bit = left + 9; if (bit >> 1 == 1) compare.
    correct: "2204 4107 6a 4101 4d 0440 2001 4109 6a 2203 4101 76 4101 46 0d06 01 01 01 01",
  },
];

/** @param {string} instructions */
const bytes = (instructions) => Buffer.from(instructions.replaceAll(" ", ""), "hex");

/** Corrects a component in place, or throws if it has another engine. @param {Buffer} component */
export function corrected(component) {
  for (const { faulty, correct } of CORRECTIONS) {
    const at = component.indexOf(bytes(faulty));
    if (at < 0) {
      throw new Error(
        "this version of componentize-qjs is not supported, because the build cannot correct its comparisons. " +
          `Run \`npm install --save-dev --save-exact componentize-qjs@${ENGINE_VERSION}\``,
      );
    }
    component.set(bytes(correct), at);
  }
  return component;
}
