// Lets a migration read an index that the same upgrade builds, by computing the entries from the rows.

/** @import { Index } from "./indexes.js" */
/** @import { Span } from "./ranges.js" */
/** @import { Stored } from "./store.js" */

/** Each step of an upgrade reads the whole table again, with the fuel of one call. */
const MAX_ROWS = 2000;

const EMPTY = new Uint8Array(0);

/** The entries stay valid, because no row changes in an instance that converts rows. */
export class UnbuiltIndex {
  /** @type {string[] | undefined} */
  #entries;
  #isComputing = false;

  /** @param {Index} index */
  constructor(index) {
    this.index = index;
  }

  /** @param {Span} span @returns {Stored[]} */
  scan({ start, end, reverse }) {
    const entries = (this.#entries ??= this.#compute());
    const found = entries.slice(countBelow(entries, start), countBelow(entries, end));
    return (reverse ? found.reverse() : found).map((key) => ({ key, layout: 0, value: EMPTY }));
  }

  #compute() {
    const { rows, fullName } = this.index;
    const problem = `the index ${fullName} is being built`;
    if (this.#isComputing) throw new TypeError(`${problem}, and depends on the migration that reads it: use onStart()`);
    if (rows.count() > MAX_ROWS) {
      const remedy = "add the migration that reads it in a separate upgrade";
      throw new TypeError(`${problem}, and has more than ${MAX_ROWS} rows: ${remedy}`);
    }
    this.#isComputing = true;
    try {
      return Array.from(rows.host.scan({}), (row) => this.index.entry(row.key, rows.read(row).parts)).sort();
    } finally {
      this.#isComputing = false;
    }
  }
}

/** @type {(sorted: string[], bound: string) => number} */
function countBelow(sorted, bound) {
  let [low, high] = [0, sorted.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (sorted[middle] < bound) low = middle + 1;
    else high = middle;
  }
  return low;
}
