// Encodes and maintains the entries of a secondary index.

import { Foreign, toBase64 } from "../bare.js";
import { hasPlainField } from "./forms.js";
import { instantText } from "./key-types.js";
import { ABOVE, MAX_KEY_BYTES, TableRefusal, decodedParts, endOfPart, shown, shownKey } from "./keys.js";
import { FieldType } from "./sought.js";
import { HostTable } from "./store.js";

/** @import { Rows } from "./rows.js" */
/** @import { UnbuiltIndex } from "./unbuilt.js" */

/** @type {(value: unknown) => unknown} Returns the primitive by which a field is indexed. */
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
  /** @type {Set<string>} For a unique index, the values written by the current command. */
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
    /** The positions of this index's fields in `rows.indexed`. */
    this.positions = fields.map((name) => rows.indexed.indexOf(name));
    this.types = fields.map((name) => new FieldType(rows.values.form.properties?.[name] ?? {}));
    this.selection = { table: this.fullName, fields: fields.length };
    this.unique = unique;
    /** Only the entries of dates and bytes differ from those of release 0.3.0. */
    this.encoding = this.types.some((type) => type.isDate || type.words.has(undefined)) ? "javascript-2" : "javascript";
    if (this.types.some((type) => type.isBytes)) this.encoding = "javascript-3";
  }

  /** @param {string} key The row's encoded key. @param {unknown[]} parts The values of the row's indexed fields. */
  entry(key, parts) {
    let entry = key;
    for (let at = this.positions.length; at--;) entry = this.types[at].encode(parts[this.positions[at]]) + entry;
    if (entry.length <= MAX_KEY_BYTES) return entry;
    throw new TableRefusal(
      `a key of the index ${this.fullName} would have ${entry.length} bytes: want at most ${MAX_KEY_BYTES}`,
    );
  }

  /**
   * Encodes the lookup values for the leading fields of the index.
   * @param {unknown[]} values The values passed to `by`.
   * @param {unknown[]} [bound] A range bound for the following fields.
   * @param {string} [role] The name of the bound.
   */
  sought(values, bound = [], role = "prefix") {
    let start = "";
    for (let at = 0; at < values.length + bound.length; at++) {
      const type = this.types[at];
      const value = at < values.length ? values[at] : bound[at - values.length];
      // An untyped field indexes bytes as base64, so a range of bytes would select the wrong rows.
      const isRange = at >= values.length && (role === "start" || role === "end");
      if (isRange && value instanceof Uint8Array && type.words.has(undefined)) {
        throw this.#misfit(at, `bytes as \`${role}\``, "a field that is declared as Uint8Array");
      }
      const isDate = value instanceof Date;
      if (isDate && partOf(value) === null) throw this.#misfit(at, "an invalid Date", "a valid one");
      const part = isDate && type.isDate ? value : type.fitted(partOf(value), at >= values.length && role !== "prefix");
      if (part === undefined) throw this.#misfit(at, shown(partOf(value)), type.want);
      start += type.encode(partOf(part));
    }
    return start;
  }

  /** @type {(at: number, what: string, want: string) => TypeError} */
  #misfit(at, what, want) {
    return new TypeError(`the index ${this.fullName} does not accept ${what} for ${this.fields[at]}: expected ${want}`);
  }

  /**
   * Returns whether a lookup could match a row that changed without an assignment, through `delete` or a mutation
   * inside an object such as a Date.
   * @param {unknown[]} values The values passed to `by`.
   */
  mayMeetUnassigned(values) {
    const { form } = this.rows.values;
    return this.fields.some((field, at) => typeof (values[at] ?? null) === "object" && !hasPlainField(form, field));
  }

  /** @param {unknown[]} before @param {unknown[]} parts */
  hasMoved(before, parts) {
    return this.positions.some((at) => before[at] !== parts[at]);
  }

  /** @param {string} entry */
  rowKey(entry) {
    return entry.slice(this.fields.reduce((at) => endOfPart(entry, at), 0));
  }

  /** @param {string} key @param {unknown[]} parts @param {string} entry */
  add(key, parts, entry) {
    this.host.setText(entry, 0, "");
    if (this.unique && this.positions.every((at) => parts[at] !== null)) this.claimed.add(entry.slice(0, -key.length));
  }

  /** @param {string} key @param {unknown[]} parts */
  remove(key, parts) {
    this.host.setText(this.entry(key, parts), 0, null);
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
      const entries = Array.from(this.host.scan({ start, end: start + ABOVE }), (entry) => entry.key);
      if (entries.length < 2 || entries.filter((entry) => this.rows.behind(this, entry)).length < 2) continue;
      throw new TableRefusal(`${this.fullName} must be unique, and two rows have ${shownKey(start)}`);
    }
    this.claimed.clear();
  }
}
