// One table while a call runs: the rows that it has handed out, and their way back to the host.
//
// `set` and `delete` reach the host at once, so that it always knows which keys there are. Changes within a row follow
// when the command succeeds, or when an index is read.

import { toBytes, toText } from "../bytes.js";
import { hasPlainField } from "./forms.js";
import { Index, partOf } from "./indexes.js";
import { KeyType } from "./key-types.js";
import { MAX_KEY_BYTES, TableRefusal, shownKey } from "./keys.js";
import { spanOf } from "./ranges.js";
import { HostTable, MAX_VALUE_BYTES } from "./store.js";
import { RowType, typed } from "./values.js";
import { unwatch, unwatchAll, unwatchChanged, watch } from "./watches.js";

/** @import { Classes } from "../classes.js" */
/** @import { Declaration } from "../table.js" */
/** @import { Form } from "./forms.js" */
/** @import { Range, Span } from "./ranges.js" */
/** @import { Store, Stored } from "./store.js" */

/**
 * @typedef {object} Held A row that the call has fetched or inserted.
 * @property {string} key
 * @property {any} row
 * @property {string} text Its encoding as long as it equals the stored row.
 * @property {unknown[]} parts Its indexed fields, as the indexes have them.
 * @property {boolean} [isJson] The row was read as plain JSON.
 * @property {Set<object>} [fetched] The objects that were read for its key, unless they were plain JSON.
 */

/** So many rows are cheaper to compare at each read of an index than to watch. */
const MAX_UNWATCHED = 16;

/** @type {(error: unknown) => string} */
export const messageOf = (error) => (error instanceof Error ? error.message : String(error));

export class Rows {
  /** The number under which this build writes. */
  layout = 0;
  /** @type {Record<string, { version: number, type: Form }>} */
  layouts = {};
  /** @type {Map<string, Held | null>} Null if there is no such row, whatever an earlier page says. */
  #held = new Map();
  /** @type {Set<Held>} The rows whose indexed fields may have changed. */
  #unwatched = new Set();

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
  }

  count() {
    return this.host.count();
  }

  /** @param {unknown} given */
  get(given) {
    const key = this.#possible(given);
    return key === undefined ? undefined : this.#fetch(key)?.row;
  }

  /** @param {unknown} given */
  has(given) {
    const key = this.#possible(given);
    return key !== undefined && Boolean(this.#held.has(key) ? this.#held.get(key) : this.host.get(key));
  }

  /** @param {unknown} given @param {unknown} row */
  set(given, row) {
    this.#checkWrite();
    const key = this.keys.encode(given);
    if (key.length > MAX_KEY_BYTES) throw new TableRefusal(`a key of the table ${this.name} has ${key.length} bytes: want at most ${MAX_KEY_BYTES}`);
    const text = this.#encode(key, row);
    // A row of an earlier call is frozen, but what `get` gives must take changes.
    if (typeof row === "object" && Object.isFrozen(row)) row = this.values.decode(text).row;
    const old = this.#outgoing(key);
    this.#hold({ key, row, text, parts: this.#put(key, row, text, old?.parts), fetched: this.#held.get(key)?.fetched });
  }

  /** @param {unknown} given */
  delete(given) {
    this.#checkWrite();
    const key = this.#possible(given);
    if (key === undefined) return false;
    const old = this.#outgoing(key);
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

  /** @param {Range} range */
  scan(range) {
    const { keys } = this;
    const span = spanOf(range, "", (bound, role) => (role === "prefix" ? keys.prefix(bound) : keys.bound(bound)));
    return this.#scan(span, this.store.call);
  }

  /** @param {string} name @param {unknown[]} values @param {Range} range */
  scanIndex(name, values, range) {
    const index = this.indexes.find((it) => it.name === name);
    if (!index) throw new TypeError(`the table ${this.name} has no index by ${name}: add it to \`indexes\``);
    const left = index.fields.length - values.length;
    if (left < 0) throw new TypeError(`the index ${index.fullName} has fewer fields than ${values.length}`);
    const base = index.sought(values);
    const span = spanOf(range, base, (bound, role) => {
      const parts = [bound].flat(2);
      return index.sought(values, parts.slice(0, left), role) + this.keys.bound(parts.slice(left));
    });
    // Without an assignment a field can only vanish, or change within an object. Most lookups cannot meet such a row.
    const mustCompare = index.fields.some((field, at) => typeof (values[at] ?? null) === "object" && !hasPlainField(this.values.form, field));
    return this.#scan(span, this.store.call, index, mustCompare);
  }

  /**
   * @param {Span} span @param {Store["call"]} call @param {Index} [index] @param {boolean} [mustCompare]
   * @returns {Generator<[unknown, unknown]>}
   */
  *#scan(span, call, index, mustCompare) {
    this.#checkCall(call);
    let left = span.limit;
    if (left === 0) return;
    if (mustCompare) unwatchChanged();
    if (index && call?.canWrite) this.#updateIndexes();
    // A row that the loop moves ahead in the index would come again, and so for ever.
    const given = index && new Set();
    for (const stored of index?.unbuilt?.scan(span) ?? (index ?? this).host.scan(span, left)) {
      const held = index ? this.behind(index, stored.key) : this.#fetch(stored.key, stored);
      if (!held || given?.has(held.key)) continue;
      given?.add(held.key);
      yield [this.keys.decode(held.key), held.row];
      if (--left === 0) return;
      this.#checkCall(call);
    }
  }

  /** The row of an entry, unless it has moved or gone since that was read. @param {Index} index @param {string} entry */
  behind(index, entry) {
    const key = index.rowKey(entry);
    const earlier = this.#held.get(key);
    if (earlier) this.#updateEntries(earlier);
    const held = this.#fetch(key);
    return held && index.entry(key, held.parts) === entry ? held : null;
  }

  /** Decodes a row, and keeps nothing. @param {Stored} stored @returns {Held} */
  read({ key, layout, value }) {
    try {
      return this.#decode(key, this.layouts[layout].version, value, false);
    } catch (cause) {
      throw new TypeError(`the row ${shownKey(key)} of the table ${this.name} cannot be read: ${messageOf(cause)}`, { cause });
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

  /** @type {(key: string, version: number, value: Uint8Array, dropsUnknown: boolean) => Held} */
  #decode(key, version, value, dropsUnknown) {
    let json = toText(value);
    if (version !== this.version) {
      const { migrate } = this;
      if (!migrate || version > this.version) throw new TypeError(`there is no migration from version ${version}`);
      json = this.values.migrated(json, (old) => migrate(old, version));
    }
    const { row, text, isJson } = this.values.decode(json, dropsUnknown);
    return { key, row, text, isJson, parts: this.indexed.map((name) => partOf(Object(row)[name])) };
  }

  /** Writes the rows that have changed. Throws a Refusal if they break a rule. */
  commit() {
    if (this.#held.size === 0) return;
    for (const held of this.#held.values()) if (held) this.#writeBack(held);
    for (const index of this.indexes) index.checkUnique();
  }

  /** Forgets all rows. From now on a change to one would not count, so they are frozen. @param {boolean} mayBeKept */
  release(mayBeKept) {
    if (this.#held.size === 0 && !this.store.hasWritten) return;
    if (mayBeKept) for (const held of this.#held.values()) this.values.freeze(held?.row, held?.fetched);
    this.#held.clear();
    this.#unwatched.clear();
    for (const index of this.indexes) index.claimed.clear();
  }

  #checkWrite() {
    if (!this.store.call?.canWrite) throw new TypeError(`only a command can change the table ${this.name} or its rows. A query may change a copy`);
  }

  /** @param {Store["call"]} call */
  #checkCall(call) {
    if (call !== this.store.call) throw new TypeError(`a scan of the table ${this.name} ends with its call: keep the last key, and use \`after\``);
  }

  /** A key, unless no row can have it. @param {unknown} given */
  #possible(given) {
    try {
      const key = this.keys.encode(given);
      return key.length > MAX_KEY_BYTES ? undefined : key;
    } catch (error) {
      if (error instanceof TableRefusal) return undefined;
      throw error;
    }
  }

  /** @param {string} key @param {Stored} [stored] From a page. @returns {Held | null} */
  #fetch(key, stored) {
    const known = this.#held.get(key);
    if (known !== undefined) return known;
    stored ??= this.host.get(key);
    if (!stored) return null;
    const held = this.read(stored);
    // A query cannot keep anything.
    if (!held.isJson && this.store.call?.canWrite !== false) held.fetched = this.values.partsOf(held.row);
    if (this.store.call) this.#hold(held);
    else this.values.freeze(held.row, held.fetched);
    return held;
  }

  /** The row that is about to be replaced or deleted. It is read only to find its entries. @param {string} key */
  #outgoing(key) {
    if (this.indexes.length === 0) return null;
    try {
      return this.#fetch(key);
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
      return this.values.encode(row);
    } catch (cause) {
      // The row may contain another one, whose accessors cannot be saved.
      if (unwatchAll()) return this.#encode(key, row);
      throw new TypeError(`the row ${shownKey(key)} of the table ${this.name} cannot be stored: ${messageOf(cause)}`, { cause });
    }
  }

  /** @param {Held} held */
  #writeBack(held) {
    const text = this.#encode(held.key, held.row);
    if (text === held.text) return;
    this.#checkWrite();
    held.parts = this.#put(held.key, held.row, text, held.parts);
    held.text = text;
  }

  /** @param {string} key @param {string} text */
  #valueOf(key, text) {
    const value = toBytes(text);
    if (value.length > MAX_VALUE_BYTES) {
      throw new TableRefusal(`the row ${shownKey(key)} of the table ${this.name} has ${value.length} bytes: want at most ${MAX_VALUE_BYTES}`);
    }
    return value;
  }

  /** @type {(key: string, row: any, text: string, before?: unknown[]) => unknown[]} Returns the indexed fields. */
  #put(key, row, text, before) {
    const value = this.#valueOf(key, text);
    const parts = this.indexed.map((name) => partOf(row[name]));
    const moved = this.indexes.filter((index) => index.positions.some((at) => before?.[at] !== parts[at]));
    // The author may catch a refusal, so all come before the first write.
    for (const index of moved) index.entry(key, parts);
    this.host.put(key, this.layout, value);
    for (const index of moved) {
      if (before) index.remove(key, before);
      index.add(key, parts);
    }
    return parts;
  }

  /** @param {Held} held */
  #updateEntries(held) {
    if (this.indexed.some((name, at) => partOf(held.row[name]) !== held.parts[at])) this.#writeBack(held);
  }

  #updateIndexes() {
    const areMany = this.#unwatched.size > MAX_UNWATCHED;
    for (const held of [...this.#unwatched]) {
      const isCurrent = this.#held.get(held.key) === held;
      if (isCurrent) this.#updateEntries(held);
      if (!isCurrent || (areMany && watch(held.row, this.indexed, () => this.#unwatched.add(held)))) this.#unwatched.delete(held);
    }
  }
}
