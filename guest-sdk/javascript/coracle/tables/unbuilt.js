// Lets a migration read an index that the same upgrade builds, by computing the entries from the rows.

import { KEY_SEPARATOR, ROW_SEPARATOR } from "./scans.js";

/** @import { Index } from "./indexes.js" */
/** @import { Page } from "./store.js" */

/** The maximum table size. Each step of an upgrade reads the whole table again, with the fuel of one call. */
const MAX_ROWS = 2000;

/** An index computed in memory. It stays valid, because no row changes in an instance that converts rows. */
export class UnbuiltIndex {
  /** @type {string[] | undefined} */
  #entries;
  #isComputing = false;

  /** @param {Index} index */
  constructor(index) {
    this.index = index;
  }

  /**
   * Returns all entries of a range, without their rows.
   * @type {(start: string, end: string, reverse: boolean) => Page}
   */
  page(start, end, reverse) {
    const entries = (this.#entries ??= this.#compute());
    const found = entries.slice(countBelow(entries, start), countBelow(entries, end));
    if (reverse) found.reverse();
    const nulls = `[${found.map(() => "null").join(ROW_SEPARATOR)}]`;
    const storedKeys = found.map((entry) => this.index.rowKey(entry)).join(KEY_SEPARATOR);
    return { values: nulls, keys: nulls, storedKeys, entries: found.join(KEY_SEPARATOR), tagged: false, last: null };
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
