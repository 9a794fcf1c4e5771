// The host's interfaces `store` and `rows`, with their answers taken apart and with keys as letters.

import { fromLetters, number, toBytes, toLetters } from "../bytes.js";

/**
 * @typedef {object} Imports
 * @property {(table: Uint8Array, key: Uint8Array) => Uint8Array} get
 * @property {(table: Uint8Array, key: Uint8Array, version: number, value: Uint8Array) => void} put
 * @property {(table: Uint8Array, key: Uint8Array) => boolean} remove
 * @property {(table: Uint8Array, start: Uint8Array, end: Uint8Array, reverse: boolean, most: number) => Uint8Array} scan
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

/** @typedef {{ canWrite: boolean, tracksRows: boolean }} Call */

/** @typedef {{ key: string, layout: number, value: Uint8Array }} Stored */

export const [MAX_NAME_BYTES, MAX_VALUE_BYTES, MAX_TABLES] = [128, 1 << 20, 256];

/** Rows in a page. Many loops end early, so pages begin small, and double. */
export const [FIRST_PAGE, MAX_PAGE] = [16, 512];

/** The host has not cut an answer short that has fewer bytes, however it counts them. */
const UNCUT_BYTES = 1 << 19;

/** @type {(letters: string) => string} Bytes with their length, as `Packed` reads them. */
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

/** All tables of the host, and what the running call may do and has done with them. */
export class Store {
  /** @type {Call | undefined} Each call has an object of its own. */
  call;
  hasWritten = false;

  /** @param {Imports} imports */
  constructor(imports) {
    this.imports = imports;
  }
}

/** One table of the host. */
export class HostTable {
  /** How often it was cleared, which spoils the pages that were fetched before. */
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
   * The rows from `start` to below `end`, each as it was when its page was fetched.
   * @param {{ start?: string, end?: string, reverse?: boolean }} span
   * @returns {Generator<Stored>}
   */
  *scan({ start = "", end = "", reverse = false }) {
    for (let most = FIRST_PAGE; end === "" || start < end; most = Math.min(most * 2, MAX_PAGE)) {
      const page = new Packed(this.store.imports.scan(this.name, fromLetters(start), fromLetters(end), reverse, most));
      let [count, key] = [0, ""];
      for (; page.at < page.all.length; count++) {
        key = toLetters(page.bytes());
        yield { key, layout: page.number(), value: page.bytes() };
      }
      if (count < most && page.at < UNCUT_BYTES) return;
      if (reverse) end = key;
      else start = `${key}\0`;
    }
  }
}
