// Tracks the rows that the current query has read from one table, so that a key always yields the same object.

import { KEY_SEPARATOR } from "./scans.js";

export class QueriedRows {
  isEmpty = true;
  /** @type {Map<string, unknown>} */
  #byKey = new Map();
  /**
   * The first page. Most queries read nothing else, so its rows are indexed by key only on demand.
   * @type {unknown[] | undefined}
   */
  #page;
  #pageKeys = "";

  /** @param {string} key */
  get(key) {
    const page = this.#page;
    if (page) {
      this.#page = undefined;
      this.#pageKeys.split(KEY_SEPARATOR).forEach((key, at) => this.#byKey.set(key, page[at]));
    }
    return this.#byKey.get(key);
  }

  /** @param {string} key @param {unknown} row */
  set(key, row) {
    this.isEmpty = false;
    this.#byKey.set(key, row);
  }

  /**
   * Records a whole page. Valid only as a query's first read.
   * @param {string} keys The page's `storedKeys`.
   * @param {unknown[]} rows
   */
  setPage(keys, rows) {
    this.isEmpty = false;
    this.#pageKeys = keys;
    this.#page = rows;
  }

  clear() {
    if (this.isEmpty) return;
    this.isEmpty = true;
    this.#page = undefined;
    this.#byKey.clear();
  }
}
