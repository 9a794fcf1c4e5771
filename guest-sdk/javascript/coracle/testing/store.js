// An in-memory implementation of the host's `store` and `rows` interfaces, with their limits and undo.

import { fromLetters, fromUtf8, number, toBytes, toLetters } from "../bytes.js";
import { MARK } from "../tables/codecs.js";
import { MAX_KEY_BYTES, decodedParts, endOfPart } from "../tables/keys.js";
import { KEY_SEPARATOR, ROW_SEPARATOR } from "../tables/scans.js";
import { MAX_NAME_BYTES, MAX_TABLES, MAX_VALUE_BYTES, sized } from "../tables/store.js";

/** @import { Imports } from "../tables/store.js" */
/** @typedef {{ key: string, version: number, value: string }} Row */

/** The response size at which a scan stops. */
const SCAN_BYTES = 1 << 20;

/** @type {(rows: Row[], key: string) => number} Returns the number of rows whose keys are less than `key`. */
function countBelow(rows, key) {
  let [low, high] = [0, rows.length];
  while (low < high) {
    const middle = (low + high) >> 1;
    if (rows[middle].key < key) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** @type {(row: Row, version: number) => string} Returns a row's text, or "" if the row can only be read as bytes. */
function textOf(row, version) {
  try {
    return row.version === version ? fromUtf8(row.value) : "";
  } catch {
    return "";
  }
}

/** @type {(key: string) => unknown} */
function jsonKey(key) {
  const parts = decodedParts(key).map((part) => (typeof part === "bigint" ? Number(part) : part));
  const isJson = parts.every((part) => ["string", "boolean"].includes(typeof part) || Number.isSafeInteger(part));
  if (!isJson) return null;
  return parts.length === 1 ? parts[0] : parts;
}

export class MemoryStore {
  /** @type {Map<string, Row[]>} The rows of each table, in the order of their keys. */
  #tables = new Map();
  /** @type {(() => void)[]} */
  #undos = [];
  /** @type {Map<string, { layout: string, before: Row[], after: Row[] }>} The last conversion of each table. */
  #retained = new Map();

  copy() {
    const copy = new MemoryStore();
    for (const [name, rows] of this.#tables) copy.#tables.set(name, [...rows]);
    copy.#retained = new Map(this.#retained);
    return copy;
  }

  /**
   * Runs `replace`, and keeps the previous rows for a rollback.
   * @type {(table: Uint8Array, layout: string, replace: () => void) => void}
   */
  retain(table, layout, replace) {
    const before = [...this.#rows(table)];
    replace();
    this.#retained.set(toLetters(table), { layout, before, after: [...this.#rows(table)] });
  }

  /**
   * Brings back the retained rows if they have this layout and the table is unchanged. Returns their layout's number.
   * @param {Uint8Array} table @param {string} layout
   */
  reinstate(table, layout) {
    const [retained, rows] = [this.#retained.get(toLetters(table)), this.#rows(table)];
    if (retained?.layout !== layout || rows.length !== retained.after.length) return undefined;
    if (rows.some((row, at) => row !== retained.after[at])) return undefined;
    this.#tables.set(toLetters(table), [...retained.before]);
    return retained.before[0]?.version;
  }

  /** Returns the function that undoes all writes from now until the next checkpoint. */
  checkpoint() {
    this.#undos = [];
    return () =>
      this.#undos
        .splice(0)
        .reverse()
        .forEach((undo) => undo());
  }

  /** @param {Uint8Array} table @param {Uint8Array} key */
  get(table, key) {
    const { row } = this.#find(table, key);
    return fromLetters(row ? number(row.version) + row.value : "");
  }

  /** @param {Uint8Array} table @param {Uint8Array} key @param {number} version @param {Uint8Array} value */
  put(table, key, version, value) {
    const { rows, at, row } = this.#find(table, key);
    const isFull = rows.length === 0 && this.#filled().length >= MAX_TABLES;
    if (isFull || table.length > MAX_NAME_BYTES || key.length > MAX_KEY_BYTES || value.length > MAX_VALUE_BYTES) {
      throw new RangeError(`a write to ${toLetters(table)} exceeds the limits of the store`);
    }
    const old = rows.splice(at, row ? 1 : 0, { key: toLetters(key), version, value: toLetters(value) });
    this.#undos.push(() => rows.splice(at, 1, ...old));
  }

  /** @param {Uint8Array} table @param {Uint8Array} key */
  remove(table, key) {
    const { rows, at, row } = this.#find(table, key);
    if (!row) return false;
    rows.splice(at, 1);
    this.#undos.push(() => rows.splice(at, 0, row));
    return true;
  }

  /** @type {(table: Uint8Array, start: Uint8Array, end: Uint8Array, reverse: boolean, limit: number) => Uint8Array} */
  scan(table, start, end, reverse, limit) {
    let answer = "";
    for (const { key, version, value } of this.#range(table, toLetters(start), toLetters(end), reverse, limit)) {
      if (answer.length < SCAN_BYTES) answer += sized(key) + number(version) + sized(value);
    }
    return fromLetters(answer);
  }

  /** @type {(table: Uint8Array, start: string, end: string, reverse: boolean, limit: number) => Row[]} */
  #range(table, start, end, reverse, limit) {
    const rows = this.#rows(table);
    const [from, to] = [countBelow(rows, start), end ? countBelow(rows, end) : rows.length];
    return reverse
      ? rows.slice(Math.max(from, to - limit), to).reverse()
      : rows.slice(from, Math.min(to, from + limit));
  }

  /** @type {Imports["getText"]} */
  getText(table, key, version) {
    const { row } = this.#find(toBytes(table), fromLetters(key));
    return row ? textOf(row, version) : null;
  }

  /** @type {Imports["setText"]} */
  setText(table, key, version, value) {
    if (value === null) this.remove(toBytes(table), fromLetters(key));
    else this.put(toBytes(table), fromLetters(key), version, toBytes(value));
  }

  /** @type {Imports["scanJson"]} */
  scanJson({ table, version, index }, start, end, reverse, limit) {
    const entries = this.#range(toBytes(index?.table ?? table), start, end, reverse, limit).map(({ key }) => key);
    const keys = entries.map((key) => {
      for (let left = index?.fields ?? 0; left > 0; left--) key = key.slice(endOfPart(key, 0));
      return key;
    });
    const texts = keys.map((key) => this.getText(table, key, version)?.replace(MARK, ""));
    const values = `[${texts.map((text) => (!text || text.includes("\n") ? "null" : text)).join(ROW_SEPARATOR)}]`;
    return {
      values,
      keys: JSON.stringify(keys.map(jsonKey)),
      storedKeys: keys.join(KEY_SEPARATOR),
      entries: index ? entries.join(KEY_SEPARATOR) : "",
      tagged: values.includes("~#"),
      last: entries[limit - 1] ?? null,
    };
  }

  encodeText = toBytes;

  /** @param {Uint8Array} table */
  count(table) {
    return BigInt(this.#rows(table).length);
  }

  /** @param {Uint8Array} table */
  clear(table) {
    const [name, rows] = [toLetters(table), this.#rows(table)];
    this.#tables.delete(name);
    this.#undos.push(() => this.#tables.set(name, rows));
  }

  /** Returns the tables and indexes that have rows, without the host's own. */
  names() {
    return this.#filled()
      .map(([name]) => fromUtf8(name))
      .filter((name) => !name.startsWith("."));
  }

  #filled() {
    return [...this.#tables].filter(([, rows]) => rows.length > 0).sort(([a], [b]) => (a < b ? -1 : 1));
  }

  /** @param {Uint8Array} table */
  #rows(table) {
    const name = toLetters(table);
    const rows = this.#tables.get(name) ?? [];
    this.#tables.set(name, rows);
    return rows;
  }

  /** @param {Uint8Array} table @param {Uint8Array} bytes */
  #find(table, bytes) {
    const [rows, key] = [this.#rows(table), toLetters(bytes)];
    const at = countBelow(rows, key);
    return { rows, at, row: rows[at]?.key === key ? rows[at] : undefined };
  }
}
