// Wraps the host's `store` and `rows` interfaces: decodes their responses, and passes keys as binary strings.

import { fromLetters, number, toBytes, toLetters } from "../bytes.js";

/** @import { Draws } from "./draws.js" */
/** @import { Lookups } from "./lookups.js" */

/**
 * @typedef {object} Imports
 * @property {(table: Uint8Array, key: Uint8Array) => Uint8Array} get
 * @property {(table: Uint8Array, key: Uint8Array, version: number, value: Uint8Array) => void} put
 * @property {(table: Uint8Array, key: Uint8Array) => boolean} remove
 * @property {(table: Uint8Array, start: Uint8Array, end: Uint8Array, reverse: boolean, limit: number) =>
 *   Uint8Array} scan
 * @property {(table: Uint8Array) => bigint | number} count
 * @property {(table: Uint8Array) => void} clear
 * @property {(table: string, key: string, version: number) => string | null} getText
 * @property {(table: string, key: string, version: number, value: string | null) => void} setText
 * @property {(selection: Selection, start: string, end: string, reverse: boolean, limit: number) => Page} scanJson
 * @property {(text: string) => Uint8Array} encodeText
 */

/** @typedef {{ table: string, version: number, index: { table: string, fields: number } | null }} Selection */

/**
 * @typedef {object} Page See docs/reference/contract-tables.md.
 * @property {string} values
 * @property {string} keys
 * @property {string} storedKeys
 * @property {string} entries
 * @property {boolean} tagged
 * @property {string | null} last
 */

/** @typedef {{ canWrite: boolean, tracksRows: boolean, lookups?: Lookups, draws?: Draws }} Call */

/** @typedef {{ key: string, layout: number, value: Uint8Array }} Stored */

export const [MAX_NAME_BYTES, MAX_VALUE_BYTES, MAX_TABLES] = [128, 1 << 20, 256];

/** The initial and maximum number of rows per page. Many loops end early, so pages start small and double. */
export const [FIRST_PAGE, MAX_PAGE] = [16, 512];

/** A scan response below this size cannot have been truncated by the host's byte limit. */
const UNCUT_BYTES = 1 << 19;

/** @type {(letters: string) => string} Prefixes a binary string with its length, as `Packed` expects. */
export const sized = (letters) => number(letters.length) + letters;

export class Packed {
  at = 0;

  /** @param {Uint8Array} all */
  constructor(all) {
    this.all = all;
    this.view = new DataView(all.buffer, all.byteOffset, all.length);
  }

  number() {
    return this.view.getUint32((this.at += 4) - 4, true);
  }

  bytes() {
    const length = this.number();
    return this.all.slice(this.at, (this.at += length));
  }
}

/** The host's table functions, and the current call's access to them. */
export class Store {
  /**
   * The current call. Each call has a new object, so scans can detect that their call has ended.
   * @type {Call | undefined}
   */
  call;
  hasWritten = false;

  /** @param {Imports} imports */
  constructor(imports) {
    this.imports = imports;
  }
}

/** One table of the host. */
export class HostTable {
  /** The number of `clear` calls. A change invalidates the pages fetched earlier. */
  clearings = 0;

  /** @param {Store} store @param {string} name */
  constructor(store, name) {
    this.store = store;
    this.title = name;
    this.name = toBytes(name);
  }

  /** @param {string} key @returns {Stored | undefined} */
  get(key) {
    const row = this.store.imports.get(this.name, fromLetters(key));
    return row.length > 0 ? { key, layout: new Packed(row).number(), value: row.slice(4) } : undefined;
  }

  /** @param {string} key @param {number} layout @param {Uint8Array} value */
  put(key, layout, value) {
    this.store.hasWritten = true;
    this.store.imports.put(this.name, fromLetters(key), layout, value);
  }

  /** @param {string} key @param {number} layout @param {string | null} text Null deletes the row. */
  setText(key, layout, text) {
    this.store.hasWritten = true;
    this.store.imports.setText(this.title, key, layout, text);
  }

  /** @param {string} key */
  remove(key) {
    this.store.hasWritten = true;
    return this.store.imports.remove(this.name, fromLetters(key));
  }

  count() {
    return Number(this.store.imports.count(this.name));
  }

  clear() {
    this.store.hasWritten = true;
    this.clearings++;
    this.store.imports.clear(this.name);
  }

  /**
   * Yields the rows from `start` up to but excluding `end`, as they were when their page was fetched.
   * @param {{ start?: string, end?: string, reverse?: boolean }} span
   * @returns {Generator<Stored>}
   */
  *scan({ start = "", end = "", reverse = false }) {
    for (let limit = FIRST_PAGE; end === "" || start < end; limit = Math.min(limit * 2, MAX_PAGE)) {
      const page = new Packed(this.store.imports.scan(this.name, fromLetters(start), fromLetters(end), reverse, limit));
      let [count, key] = [0, ""];
      for (; page.at < page.all.length; count++) {
        key = toLetters(page.bytes());
        yield { key, layout: page.number(), value: page.bytes() };
      }
      if (count < limit && page.at < UNCUT_BYTES) return;
      if (reverse) end = key;
      else start = `${key}\0`;
    }
  }
}
