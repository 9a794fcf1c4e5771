// Refuses a conversion that copies a random value from another unconverted row.
//
// A row that a migration looks up is converted for that call only. The upgrade converts the row again in order to
// store it, and gets the same numbers only within one log entry and from the generators that `Draws` controls.

import { toText } from "../bytes.js";
import { shownKey } from "./keys.js";

/** @import { Draws } from "./draws.js" */
/** @typedef {Map<string, { table: string, key: string, text: string }>} Lookups The rows that a call has converted. */

/** How often both results must repeat. A migration's own random value does that with a probability of at most 2^-64. */
const CONFIRMATIONS = 32;

/** The lowest and highest random bytes reveal a copy that rarely differs, such as a flag for 1 % of the rows. */
const BIASES = [0, 255];

/**
 * Converts a row, and throws if the result depends on the random values of other rows.
 * @template {{ value: Uint8Array }} T
 * @param {Draws} draws
 * @param {(lookups: Lookups) => T} convert Uses the rows in `lookups`, and adds the other rows that it looks up.
 */
export function convertChecked(draws, convert) {
  /** @type {(lookups: Lookups, bias?: number) => T} */
  const run = (lookups, bias) => draws.run(() => convert(lookups), bias);
  /** @type {Lookups} */
  const first = new Map();
  const result = run(first);
  if (first.size === 0) return result;
  draws.varies = true;
  for (const bias of [undefined, ...(draws.hasLookupDrawn ? BIASES : [])]) {
    /** @type {Lookups} */
    const second = new Map();
    let repeated;
    try {
      repeated = run(second, bias);
    } catch (error) {
      // Correct code may fail on numbers that practically never occur.
      if (bias !== undefined) continue;
      throw error;
    }
    refuseCopies(run, [first, second], [result, repeated]);
  }
  return result;
}

/**
 * Throws if two results differ because of their lookups.
 * @param {(lookups: Lookups) => { value: Uint8Array }} convert
 * @param {Lookups[]} lookups @param {{ value: Uint8Array }[]} results
 */
function refuseCopies(convert, [first, second], results) {
  const random = [...first].find(([id, { text }]) => second.has(id) && second.get(id)?.text !== text)?.[1];
  if (!random) return;

  // A copied value changes with the lookups and with nothing else, unlike a value from a generator of the author.
  const expected = results.map(({ value }) => valuesByPath(value));
  let paths = [...expected[0].keys(), ...expected[1].keys()];
  paths = paths.filter((path) => expected[0].get(path) !== expected[1].get(path));
  for (let run = 0; run < 2 * CONFIRMATIONS && paths.length > 0; run++) {
    const found = valuesByPath(convert([first, second][run % 2]).value);
    paths = paths.filter((path) => found.get(path) === expected[run % 2].get(path));
  }
  if (paths.length === 0) return;
  throw new TypeError(
    `${paths[0]} depends on a random value of ${random.table}[${shownKey(random.key)}] that is not stored yet: ` +
      "add the migration that reads it in a separate upgrade",
  );
}

/** Returns the primitive values of an encoded row, including those of its shared objects. @param {Uint8Array} row */
function valuesByPath(row) {
  /** @type {Map<string, unknown>} */
  const found = new Map();
  /** @type {(path: string, value: unknown) => void} */
  const visit = (path, value) => {
    if (typeof value !== "object" || value === null) found.set(path, value);
    else for (const [name, part] of Object.entries(value)) visit(`${path}.${name}`, part);
  };
  for (const line of toText(row).split("\n")) if (line) visit("row", JSON.parse(line));
  return found;
}
