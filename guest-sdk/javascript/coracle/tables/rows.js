// Tracks the rows of one table that a call has read or inserted, and writes changes back to the host.
//
// `set` and `delete` reach the host immediately, so the host always knows which keys exist. Changes within a row are
// written when the command succeeds, or before an index is read.

import { toBytes, toText } from "../bytes.js";
import { MARK } from "./codecs.js";
import { Index, partOf } from "./indexes.js";
import { KeyType } from "./key-types.js";
import { MAX_KEY_BYTES, TableRefusal, shownKey } from "./keys.js";
import { QueriedRows } from "./queried.js";
import { spanOf } from "./ranges.js";
import { scan } from "./scans.js";
import { HostTable, MAX_VALUE_BYTES } from "./store.js";
import { RowType, typed } from "./values.js";
import { unwatch, unwatchAll, unwatchChanged, watch } from "./watches.js";

/** @import { Classes } from "../classes.js" */
/** @import { Declaration } from "../table.js" */
/** @import { Form } from "./forms.js" */
/** @import { Range } from "./ranges.js" */
/** @import { Yielded } from "./scans.js" */
/** @import { Store, Stored } from "./store.js" */

/**
 * @typedef {object} Held A row that the call has fetched or inserted.
 * @property {string} key
 * @property {any} row
 * @property {string} text The stored encoding, used to detect changes. The header line may be missing.
 * @property {unknown[]} parts The values of the indexed fields, as currently stored in the indexes.
 * @property {Set<object>} [fetched] The objects that were read for its key, unless they were plain JSON.
 */

/** Up to this many rows, comparing them before each index read is cheaper than watching for assignments. */
const MAX_UNWATCHED = 16;

/** @type {(error: unknown) => string} */
export const messageOf = (error) => (error instanceof Error ? error.message : String(error));

export class Rows {
  /** The catalog's number for the row layout that this build writes. */
  layout = 0;
  /** @type {Record<string, { version: number, type: Form }>} */
  layouts = {};
  /**
   * The tracked rows by key. Null marks a deleted row, which an earlier page may still contain.
   * @type {Map<string, Held | null>}
   */
  #held = new Map();
  /** @type {Set<Held>} The rows whose indexed fields may have changed. */
  #unwatched = new Set();
  queried = new QueriedRows();

  /** @param {string} name @param {Declaration} declaration @param {Store} store @param {Classes} classes */
  constructor(name, { key, row, options }, store, classes) {
    const { indexes = [], unique = [], version = 1, migrate } = options;
    this.name = name;
    this.store = store;
    this.host = new HostTable(store, name);
    this.keys = new KeyType(name, typed(key, `the key of ${name}`, classes), classes.faults);
    this.version = version;
    this.migrate = migrate;
    /** @type {string[]} */
    this.indexed = [...new Set([...indexes, ...unique].flat())];
    this.values = new RowType(name, row, classes);
    /** @type {Index[]} */
    this.indexes = [...indexes, ...unique].map((fields, at) => new Index(this, [fields].flat(), at >= indexes.length));
    this.uniqueIndexes = this.indexes.filter((index) => index.unique);
  }

  /** Returns whether an upgrade is converting the rows to another layout. */
  isRewritten() {
    return Object.keys(this.layouts).length > 1;
  }

  count() {
    return this.host.count();
  }

  /** @param {unknown} given */
  get(given) {
    const key = this.#lookupKey(given);
    if (key === undefined) return undefined;
    if (this.store.call?.tracksRows !== false) return this.fetch(key)?.row;
    let row = this.queried.get(key);
    if (row === undefined) this.queried.set(key, (row = this.load(key, this.#storedText(key))));
    return row;
  }

  /** @param {unknown} given */
  has(given) {
    const key = this.#lookupKey(given);
    return key !== undefined && Boolean(this.#held.has(key) ? this.#held.get(key) : this.host.get(key));
  }

  /** @param {unknown} given @param {unknown} row */
  set(given, row) {
    this.#checkWrite();
    const key = this.keys.encode(given);
    if (key.length > MAX_KEY_BYTES) {
      throw new TableRefusal(`a key of the table ${this.name} has ${key.length} bytes: want at most ${MAX_KEY_BYTES}`);
    }
    const text = this.#encode(key, row);
    // Copy a frozen row from an earlier call, because `get` must return a mutable row.
    if (typeof row === "object" && Object.isFrozen(row)) row = this.values.decode(text).row;
    const old = this.#previousRow(key);
    this.#hold({ key, row, text, parts: this.#put(key, row, text, old?.parts), fetched: this.#held.get(key)?.fetched });
  }

  /** @param {unknown} given */
  delete(given) {
    this.#checkWrite();
    const key = this.#lookupKey(given);
    if (key === undefined) return false;
    const old = this.#previousRow(key);
    if (old) for (const index of this.indexes) index.remove(key, old.parts);
    this.#held.set(key, null);
    return this.host.remove(key);
  }

  clear() {
    this.#checkWrite();
    this.#held.clear();
    this.host.clear();
    for (const index of this.indexes) index.host.clear();
  }

  /** @param {Range} range @param {Yielded} yielded */
  scan(range, yielded) {
    const { keys } = this;
    const span = spanOf(range, "", (bound, role) => (role === "prefix" ? keys.prefix(bound) : keys.bound(bound)));
    return scan(this, span, yielded, this.store.call);
  }

  /** @param {string} name @param {unknown[]} values @param {Range} range @param {Yielded} yielded */
  scanIndex(name, values, range, yielded) {
    const index = this.indexes.find((candidate) => candidate.name === name);
    if (!index) throw new TypeError(`the table ${this.name} has no index by ${name}: add it to \`indexes\``);
    const left = index.fields.length - values.length;
    if (left < 0) throw new TypeError(`the index ${index.fullName} has fewer fields than ${values.length}`);
    const base = index.sought(values);
    const span = spanOf(range, base, (bound, role) => {
      const parts = [bound].flat(2);
      return index.sought(values, parts.slice(0, left), role) + this.keys.bound(parts.slice(left));
    });
    return scan(this, span, yielded, this.store.call, index, values);
  }

  /**
   * Returns the row for an index entry, or null if the row has since moved in the index or been deleted.
   * @param {Index} index
   * @param {string} entry
   * @param {string} [key]
   * @param {string} [text] The row's text, if a page has already supplied it.
   */
  behind(index, entry, key = index.rowKey(entry), text = undefined) {
    const earlier = this.#held.get(key);
    if (earlier) this.#updateEntries(earlier);
    const held = this.fetch(key, text);
    return held && index.entry(key, held.parts) === entry ? held : null;
  }

  /** Decodes and validates a row of any layout, without tracking it. @param {Stored} stored */
  read({ key, layout, value }) {
    try {
      const lookups = layout === this.layout ? undefined : this.store.call?.lookups;
      const known = lookups?.get(`${this.name} ${key}`);
      if (known) return this.#decode(key, this.version, toBytes(known.text), false);
      const decode = () => this.#decode(key, this.layouts[layout].version, value, false);
      const decoded = this.store.call?.draws?.lookUp(`${this.name} ${key}`, decode) ?? decode();
      lookups?.set(`${this.name} ${key}`, { table: this.name, key, text: decoded.text });
      return decoded;
    } catch (cause) {
      throw this.#unreadable(key, cause);
    }
  }

  /** @param {string} key @param {unknown} cause */
  #unreadable(key, cause) {
    const problem = `the row ${shownKey(key)} of the table ${this.name} cannot be read`;
    return new TypeError(`${problem}: ${messageOf(cause)}`, { cause });
  }

  /**
   * Returns a row's text without its header: null if there is no row, or "" if only `read` can decode the row.
   * @param {string} key
   */
  #storedText(key) {
    const text = this.store.imports.getText(this.name, key, this.layout);
    return text?.startsWith(MARK) ? text.slice(MARK.length) : text;
  }

  /** Decodes a row for a query. @param {string} key @param {string | null} text As `#storedText` returns it. */
  load(key, text) {
    if (!text) {
      const stored = text === null ? undefined : this.host.get(key);
      return stored && this.read(stored).row;
    }
    try {
      return this.values.codec.read(text) ?? this.values.load(text);
    } catch (cause) {
      throw this.#unreadable(key, cause);
    }
  }

  /**
   * Returns the value and the index entries that this build stores for a row.
   * @param {string} key @param {number} version @param {Uint8Array} value @param {boolean} dropsUnknown
   */
  convert(key, version, value, dropsUnknown) {
    this.keys.decode(key);
    const { text, parts } = this.#decode(key, version, value, dropsUnknown);
    return { value: this.#valueOf(key, text), entries: this.indexes.map((index) => index.entry(key, parts)) };
  }

  /** @param {string} key @param {number} version @param {Uint8Array} value @param {boolean} dropsUnknown */
  #decode(key, version, value, dropsUnknown) {
    let json = toText(value);
    if (version !== this.version) {
      const { migrate } = this;
      if (!migrate || version > this.version) throw new TypeError(`there is no migration from version ${version}`);
      json = this.values.migrated(json, (old) => migrate(old, version));
    }
    const { row, text, isJson } = this.values.decode(json, dropsUnknown);
    return { key, row, text, isJson, parts: this.#partsOf(row) };
  }

  /** @param {any} row */
  #partsOf(row) {
    const { indexed } = this;
    const parts = [];
    for (let at = 0; at < indexed.length; at++) parts.push(partOf(row?.[indexed[at]]));
    return parts;
  }

  /** Writes the changed rows. Throws a Refusal if they violate a size limit or a unique index. */
  commit() {
    if (this.#held.size === 0) return;
    this.#held.forEach(this.#writeBack, this);
    for (let at = 0; at < this.uniqueIndexes.length; at++) this.uniqueIndexes[at].checkUnique();
  }

  /**
   * Stops tracking all rows. Rows that the state may keep are frozen, because later changes would be lost.
   * @param {boolean} mayBeKept
   */
  release(mayBeKept) {
    if (this.#held.size === 0 && !this.store.hasWritten) return;
    if (mayBeKept) this.#held.forEach(this.#freeze, this);
    this.#held.clear();
    this.#unwatched.clear();
    for (let at = 0; at < this.uniqueIndexes.length; at++) this.uniqueIndexes[at].claimed.clear();
  }

  /** @param {Held | null} held */
  #freeze(held) {
    if (held) this.values.freeze(held.row, held.fetched);
  }

  #checkWrite() {
    if (!this.store.call?.canWrite) {
      throw new TypeError(`only a command can change the table ${this.name} or its rows. A query may change a copy`);
    }
  }

  /** Encodes a key for a lookup. Returns undefined if no row can have the key. @param {unknown} given */
  #lookupKey(given) {
    try {
      const key = this.keys.encode(given);
      return key.length > MAX_KEY_BYTES ? undefined : key;
    } catch (error) {
      if (error instanceof TableRefusal) return undefined;
      throw error;
    }
  }

  /**
   * Reads a row whose changes are tracked.
   * @param {string} key
   * @param {string | null} [text] The row's text, if a page has already supplied it.
   */
  fetch(key, text) {
    const known = this.#held.get(key);
    if (known !== undefined) return known;
    text ??= this.#storedText(key);
    if (text === null) return null;
    const { codec } = this.values;
    let row = text ? codec.read(text) : undefined;
    /** @type {boolean | undefined} */
    let isJson = !codec.hasConversions;
    if (row === undefined) {
      const stored = this.host.get(key);
      if (!stored) return null;
      ({ row, text, isJson } = this.read(stored));
    } else if (this.store.call?.canWrite === false) {
      // Another build may have encoded the row differently, which must not be reported as a change.
      text = this.#encode(key, row);
    }
    // A read-only call cannot keep parts of a row, so they need no tracking.
    const fetched = isJson || this.store.call?.canWrite === false ? undefined : this.values.partsOf(row);
    /** @type {Held} */
    const held = { key, row, text, parts: this.#partsOf(row), fetched };
    if (this.store.call) this.#hold(held);
    else this.#freeze(held);
    return held;
  }

  /** Reads a row that is about to be replaced or deleted, in order to remove its index entries. @param {string} key */
  #previousRow(key) {
    if (this.indexes.length === 0) return null;
    try {
      return this.fetch(key);
    } catch {
      // A hook or a check function may reject a row that it accepted earlier. Such a row must remain removable.
      const parts = this.indexed.map(() => null);
      for (const index of this.indexes) index.findParts(key, parts);
      return { parts };
    }
  }

  /** @param {Held} held */
  #hold(held) {
    this.#held.set(held.key, held);
    if (this.indexes.length > 0) this.#unwatched.add(held);
  }

  /** @param {string} key @param {unknown} row @returns {string} */
  #encode(key, row) {
    unwatch(row);
    try {
      return this.values.codec.write(row) ?? this.values.encode(row);
    } catch (cause) {
      // The row may contain another watched row, whose accessors cannot be saved.
      if (unwatchAll()) return this.#encode(key, row);
      throw new TypeError(`the row ${shownKey(key)} of the table ${this.name} cannot be stored: ${messageOf(cause)}`, {
        cause,
      });
    }
  }

  /** @param {Held | null} held */
  #writeBack(held) {
    if (!held) return;
    const text = this.#encode(held.key, held.row);
    if (text === held.text || text === MARK + held.text) return;
    this.#checkWrite();
    held.parts = this.#put(held.key, held.row, text, held.parts);
    held.text = text;
  }

  /** @param {string} key @param {string} text */
  #valueOf(key, text) {
    const value = toBytes(text);
    if (value.length > MAX_VALUE_BYTES) {
      throw new TableRefusal(
        `the row ${shownKey(key)} of the table ${this.name} has ${value.length} bytes: want at most ${MAX_VALUE_BYTES}`,
      );
    }
    return value;
  }

  /**
   * Stores a row and its index entries. Returns the values of the indexed fields.
   * @type {(key: string, row: any, text: string, before?: unknown[]) => unknown[]}
   */
  #put(key, row, text, before) {
    // A UTF-16 code unit takes at most three bytes in UTF-8.
    if (text.length * 3 > MAX_VALUE_BYTES) this.#valueOf(key, text);
    const { indexes } = this;
    const parts = this.#partsOf(row);
    // Encode all entries before the first write, because the author may catch a refusal.
    const entries = [];
    for (let at = 0; at < indexes.length; at++) {
      entries.push(!before || indexes[at].hasMoved(before, parts) ? indexes[at].entry(key, parts) : "");
    }
    this.host.setText(key, this.layout, text);
    for (let at = 0; at < indexes.length; at++) {
      if (!entries[at]) continue;
      if (before) indexes[at].remove(key, before);
      indexes[at].add(key, parts, entries[at]);
    }
    return parts;
  }

  /** @param {Held} held */
  #updateEntries(held) {
    if (this.indexed.some((name, at) => partOf(held.row[name]) !== held.parts[at])) this.#writeBack(held);
  }

  /** @param {boolean} [mustCompare] Also finds the changes that were not assignments. */
  updateIndexes(mustCompare) {
    if (mustCompare) unwatchChanged();
    const areMany = this.#unwatched.size > MAX_UNWATCHED;
    for (const held of [...this.#unwatched]) {
      const isCurrent = this.#held.get(held.key) === held;
      if (isCurrent) this.#updateEntries(held);
      if (!isCurrent || (areMany && watch(held.row, this.indexed, () => this.#unwatched.add(held)))) {
        this.#unwatched.delete(held);
      }
    }
  }
}
