// Manages a machine's tables: initialization, row conversion, and the start and end of each call.

import { Misfit } from "../bare.js";
import { fromLetters, toLetters, toText } from "../bytes.js";
import { StateError } from "../places.js";
import { Integer, MAP, valueOf } from "../types.js";
import { declarationOf, readLayouts } from "./catalog.js";
import { declaredTables, fieldsOf, fieldsWithoutSettings } from "./declared.js";
import { Draws } from "./draws.js";
import { convertChecked } from "./lookups.js";
import { messageOf } from "./rows.js";
import { StateReads } from "./state-reads.js";
import { HostTable, Packed, Store, sized } from "./store.js";
import { typed } from "./values.js";
import { hasRestoreCode, haveChanged, variablesOf } from "./variables.js";
import { unwatchAll } from "./watches.js";

/** @import { Classes, Root } from "../classes.js" */
/** @import { Rows } from "./rows.js" */
/** @import { Imports } from "./store.js" */

/** The command that the host sends to convert a row (docs/reference/contract-tables.md). */
const CONVERT = "coracle_convert";

/** The flag of a conversion for a rollback. */
const DROP_UNKNOWN_FIELDS = 1;

/** Has a row if the restore has changed a variable. Only the temporary instance of an upgrade writes that row. */
const COPIES = ".copies";

export class Tables {
  /** @type {Rows[]} */
  all = [];
  /** @type {string[]} */
  dropped = [];
  /**
   * During a restore, the snapshot fields that must move into tables of the same name.
   * @type {[Rows, unknown][] | undefined}
   */
  #maps;
  /** @type {StateReads | undefined} */
  #stateReads;
  /** @type {Root | undefined} */
  #root;
  /** True if the author's code has changed a variable outside the state during the restore. */
  #hasCopiedState = false;
  /** @type {HostTable | undefined} The table `COPIES`, if the restore has watched the author's variables. */
  #copies;
  /** The seed of conversions. All instances that one log entry restores draw the same seed. */
  #seed = new Uint32Array(4);

  /** @param {Imports} imports */
  constructor(imports) {
    this.store = new Store(imports);
  }

  /** @type {(schema: string, Machine: any, classes: Classes) => string} Returns the schema with the tables. */
  addedTo(schema, Machine, classes) {
    const fields = fieldsWithoutSettings(Machine, classes);
    const { all, dropped } = declaredTables(fields, classes.layout(Machine), classes, this.store);
    const whole = JSON.parse(schema);
    whole.methods.push({ name: CONVERT, kind: "table_conversion" });
    return JSON.stringify({ ...whole, tables: { sdk: "javascript", dropped, declared: all.map(declarationOf) } });
  }

  /** Finds the tables of a new machine. Throws a StateError if a declaration is invalid. @param {Root} root */
  attach(root) {
    [this.#root, this.#stateReads] = [root, undefined];
    ({ all: this.all, dropped: this.dropped } = declaredTables(fieldsOf(root), root.layout, root.classes, this.store));
    for (const rows of this.all) this.#bind(root, rows);
  }

  /**
   * Connects the attached machine to the stored rows. Throws a StateError if they are incompatible.
   * @param {Root} root
   * @param {() => void} [load] Restores the rest of the state.
   */
  start(root, load) {
    this.all.forEach(readLayouts);
    this.begin(true);
    this.#maps = [];
    crypto.getRandomValues(this.#seed);
    const before = this.all.some((rows) => rows.isRewritten()) && hasRestoreCode(root) && variablesOf(root);
    load?.();
    this.#hasCopiedState = before && haveChanged(before, root);
    this.#copies = before ? new HostTable(this.store, COPIES) : undefined;
    if (this.#hasCopiedState) this.#copies?.put("", 0, new Uint8Array(0));
    for (const [rows, map] of this.#maps) this.#move(rows, map);
    this.#maps = undefined;
    this.commit();
    this.end(true);
    for (const { name } of this.all) root.unsaved.add(name);
  }

  /**
   * Returns the new value and the index entries of a stored row, or throws the reason why the row does not fit.
   * @param {Rows} rows @param {string} key @param {number} version @param {Uint8Array} value
   * @param {boolean} dropsUnknown
   */
  convert(rows, key, version, value, dropsUnknown) {
    // A conversion may read a copy unnoticed. The host converts a table that reads itself at the end of the upgrade,
    // from the final state. A copy that equals the variable's initial value shows only in a later restore, whose write
    // to `COPIES` then restarts the backfill.
    if (this.#copies && rows.isRewritten()) (this.#hasCopiedState ? rows : this.#copies).count();
    const draws = new Draws(this.#seed, `${rows.name} ${key}`);
    return convertChecked(draws, (lookups) => {
      this.store.call = { canWrite: false, tracksRows: true, lookups, draws };
      try {
        const converted = rows.convert(key, version, value, dropsUnknown);
        // This fails if the migration has changed another row.
        this.commit();
        return converted;
      } finally {
        this.end(false);
      }
    });
  }

  /**
   * Runs a command of the host if it is a conversion. The command and the result have one character for each byte.
   * @param {string} command
   */
  answerConversion(command) {
    if (!command.startsWith(`${CONVERT} `)) return undefined;
    try {
      const packed = new Packed(fromLetters(command.slice(CONVERT.length + 1)));
      const dropsUnknown = (packed.all[packed.at++] & DROP_UNKNOWN_FIELDS) !== 0;
      const [version, table, key] = [packed.number(), toText(packed.bytes()), toLetters(packed.bytes())];
      const rows = this.all.find(({ name }) => name === table);
      if (!rows || !this.#root) throw new TypeError(`the machine has no table ${table}`);
      const reads = (this.#stateReads ??= new StateReads(this.#root, this.store));
      if (rows.migrate && version < rows.version) reads.beforeMigration(rows.migrate);
      const { value, entries } = reads.watch(() => this.convert(rows, key, version, packed.bytes(), dropsUnknown));
      return { isRefused: false, result: [key, toLetters(value), ...entries].map(sized).join("") };
    } catch (error) {
      return { isRefused: true, result: toLetters(messageOf(error)) };
    }
  }

  /** @param {boolean} canWrite */
  begin(canWrite) {
    this.store.call = { canWrite, tracksRows: true };
  }

  /** Begins a query on a node. Its rows are private copies that are dropped afterwards, so changes are not tracked. */
  beginQuery() {
    this.store.call = { canWrite: false, tracksRows: false };
  }

  endQuery() {
    const { all } = this;
    for (let at = 0; at < all.length; at++) all[at].queried.clear();
    this.store.call = undefined;
  }

  commit() {
    unwatchAll();
    const { all } = this;
    for (let at = 0; at < all.length; at++) all[at].commit();
  }

  /**
   * Ends a call, whether it succeeded or failed.
   * @param {boolean} isKept True if the call is not undone, so the state may still refer to rows.
   */
  end(isKept) {
    unwatchAll();
    const { all } = this;
    for (let at = 0; at < all.length; at++) all[at].release(isKept);
    if (isKept) for (let at = 0; at < all.length; at++) all[at].values.kept.check();
    this.store.call = undefined;
    this.store.hasWritten = false;
  }

  /** @param {Root} root @param {Rows} rows */
  #bind(root, rows) {
    const { name, keys, values } = rows;
    const table = root.machine[name];
    // A state cannot declare a tuple or a oneOf, so `#move` checks such keys.
    const plain = keys.isTuple ? [Object] : keys.parts[0].values && (keys.kinds[0] === "string" ? String : Integer);
    const key = plain ? typed(plain, name, root.classes) : keys.parts[0];
    root.first.set(name, { type: { ...MAP, key, item: values.inState }, isUndefined: true });
    root.unsaved.delete(name);
    Object.defineProperty(root.machine, name, {
      configurable: false,
      get: () => table,
      set: (value) => {
        if (!this.#maps) throw new TypeError(`the table ${name} cannot be replaced: use clear() and set()`);
        this.#maps.push([rows, value]);
      },
    });
  }

  /** @param {Rows} rows @param {unknown} map */
  #move(rows, map) {
    // Go writes an empty map as null.
    if (map === null || map === undefined) return;
    if (rows.version > 1 && map instanceof Map && map.size > 0) {
      throw new StateError(
        `the entries of the state's ${rows.name} have no version. Move them into a table of version 1 first`,
      );
    }
    const { isTuple, parts } = rows.keys;
    try {
      if (!(map instanceof Map)) throw new TypeError("the field is not a Map");
      for (const [bare, row] of map) {
        const key = isTuple && bare.length === parts.length ? parts.map((part, at) => valueOf(part, bare[at])) : bare;
        if (rows.has(key)) throw new TypeError(`the key ${key} occurs twice`);
        rows.set(key, row);
        // Otherwise the memory would hold each row twice.
        rows.commit();
        rows.release(true);
      }
    } catch (error) {
      const reason = error instanceof Misfit ? error.reason : messageOf(error);
      throw new StateError(
        `the state's ${rows.name} cannot move into the table: ${reason}. \`static formerFields\` can convert it`,
      );
    }
  }
}
