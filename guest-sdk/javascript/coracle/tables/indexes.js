// The entries of one index.

import { Foreign, toBase64 } from "../bare.js";
import { instantText } from "./key-types.js";
import { ABOVE, MAX_KEY_BYTES, TableRefusal, decodedParts, endOfPart, shown, shownKey } from "./keys.js";
import { FieldType } from "./sought.js";
import { HostTable } from "./store.js";

/** @import { Rows } from "./rows.js" */
/** @import { UnbuiltIndex } from "./unbuilt.js" */

const EMPTY = new Uint8Array(0);

/** @type {(value: unknown) => unknown} The primitive by which a field is indexed. */
export function partOf(value) {
  if (typeof value !== "object" || value === null) return value ?? null;
  if (value instanceof Date) {
    const text = value.toJSON();
    // A year outside 0 to 9999 begins with a sign, and would not sort chronologically.
    return text !== null && text < "0" ? instantText(value) : text;
  }
  if (value instanceof Foreign) return value.toJSON();
  return value instanceof Uint8Array ? toBase64(value) : value;
}

export class Index {
  /** @type {Set<string>} The values that rows have got in this command, if it is unique. */
  claimed = new Set();
  /** @type {UnbuiltIndex | undefined} Replaces the host's entries while an upgrade builds them. */
  unbuilt;

  /** @param {Rows} rows @param {string[]} fields @param {boolean} unique */
  constructor(rows, fields, unique) {
    this.rows = rows;
    this.fields = fields;
    this.name = fields.join();
    this.fullName = `${rows.name}.${this.name}`;
    this.host = new HostTable(rows.store, this.fullName);
    /** Where its fields are among all that the table's indexes have. */
    this.positions = fields.map((name) => rows.indexed.indexOf(name));
    this.types = fields.map((name) => new FieldType(rows.values.form.properties?.[name] ?? {}));
    this.unique = unique;
    /** Only the entries of dates differ from those of release 0.3.0. */
    this.encoding = this.types.some((type) => type.isDate || type.words.has(undefined)) ? "javascript-2" : "javascript";
  }

  /** @param {string} key Of a row. @param {unknown[]} parts Its indexed fields. */
  entry(key, parts) {
    const entry = this.positions.map((position, at) => this.types[at].encode(parts[position])).join("") + key;
    if (entry.length <= MAX_KEY_BYTES) return entry;
    throw new TableRefusal(`a key of the index ${this.fullName} would have ${entry.length} bytes: want at most ${MAX_KEY_BYTES}`);
  }

  /**
   * Encodes what is sought in the first fields.
   * @param {unknown[]} values Those of `by`.
   * @param {unknown[]} [bound] For the next fields.
   * @param {string} [role] The name of the bound.
   */
  sought(values, bound = [], role = "prefix") {
    let start = "";
    for (const [at, value] of [...values, ...bound].entries()) {
      const [type, isBound, isDate] = [this.types[at], at >= values.length && role !== "prefix", value instanceof Date];
      /** @type {(what: string, want: string) => TypeError} */
      const misfit = (what, want) => new TypeError(`the index ${this.fullName} cannot have ${what} for ${this.fields[at]}: want ${want}`);
      if (isDate && partOf(value) === null) throw misfit("an invalid Date", "a valid one");
      const part = isDate && type.isDate ? value : type.fitted(partOf(value), isBound);
      if (part === undefined) throw misfit(shown(partOf(value)), type.want);
      start += type.encode(partOf(part));
    }
    return start;
  }

  /** @param {string} entry */
  rowKey(entry) {
    return entry.slice(this.fields.reduce((at) => endOfPart(entry, at), 0));
  }

  /** @param {string} key @param {unknown[]} parts */
  add(key, parts) {
    const entry = this.entry(key, parts);
    this.host.put(entry, 0, EMPTY);
    if (this.unique && this.positions.every((at) => parts[at] !== null)) this.claimed.add(entry.slice(0, -key.length));
  }

  /** @param {string} key @param {unknown[]} parts */
  remove(key, parts) {
    this.host.remove(this.entry(key, parts));
  }

  /** Searches the whole index for a row, and copies its fields. @param {string} key @param {unknown[]} parts */
  findParts(key, parts) {
    for (const { key: entry } of this.host.scan({})) {
      if (!entry.endsWith(key) || this.rowKey(entry) !== key) continue;
      const found = decodedParts(entry);
      return this.positions.forEach((position, at) => (parts[position] = found[at]));
    }
  }

  /** Refuses duplicates. It runs at the end of a command, so that two rows can swap their values. */
  checkUnique() {
    for (const start of this.claimed) {
      const entries = Array.from(this.host.scan({ start, end: start + ABOVE }), (it) => it.key);
      if (entries.length < 2 || entries.filter((entry) => this.rows.behind(this, entry)).length < 2) continue;
      throw new TableRefusal(`${this.fullName} must be unique, and two rows have ${shownKey(start)}`);
    }
    this.claimed.clear();
  }
}
