// The rows that a query has read from one table, so that a key gives the same object each time.

import { KEY_SEPARATOR } from "./scans.js";

export class QueriedRows {
  isEmpty = true;
  /** @type {Map<string, unknown>} */
  #byKey = new Map();
  /** @type {unknown[] | undefined} Most queries read a single page, so its rows are filed only for another read. */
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

  /** Only for the first read. @param {string} keys As in a page. @param {unknown[]} rows */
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
