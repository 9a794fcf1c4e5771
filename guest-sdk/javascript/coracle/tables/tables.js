// All tables of a machine, from its beginning and around each call.

import { Misfit } from "../bare.js";
import { callAgain } from "../effects.js";
import { StateError } from "../places.js";
import { Integer, MAP, valueOf } from "../types.js";
import { open, sample } from "./catalog.js";
import { declaredTables } from "./declared.js";
import { fillSlice } from "./fill.js";
import { TableRefusal } from "./keys.js";
import { messageOf } from "./rows.js";
import { Store } from "./store.js";
import { typed } from "./values.js";
import { unwatchAll } from "./watches.js";

/** @import { Root } from "../classes.js" */
/** @import { Method } from "../methods.js" */
/** @import { Rows } from "./rows.js" */
/** @import { Imports } from "./store.js" */

export class Tables {
  /** @type {Rows[]} */
  #all = [];
  /** @type {[Rows, unknown][] | undefined} While a state is loaded, what it has under the names of tables. */
  #maps;

  /** @type {Method} Every machine with tables has it, because its schema is made before its constructor tells the indexes. */
  filler = {
    name: "coracle_fill_indexes",
    kind: "timer",
    checksFirst: false,
    params: [],
    result: { type: "null" },
    read: () => ({}),
    code: () => {
      const [index, failed] = [this.filling(), this.#firstIn("failed")];
      if (index) fillSlice(index);
      // Operators see a dormant timer. The bug has a run of its own, or it would undo the record of the failure.
      else if (failed) throw new TypeError(failed.failure());
      if (this.filling() || this.#firstIn("failed")) callAgain(this.filler.name);
    },
  };

  /** @param {Imports} imports */
  constructor(imports) {
    this.store = new Store(imports);
  }

  /** The next index to fill. */
  filling() {
    return this.#firstIn("filling");
  }

  /** @param {string} state */
  #firstIn(state) {
    return this.#all.flatMap((rows) => rows.indexes).find((it) => it.status.state === state);
  }

  /**
   * Gives a new machine the host's rows. Throws a StateError if they do not fit.
   * @param {Root} root
   * @param {() => void} [load] Gives it the rest of its state.
   */
  start(root, load) {
    const { all, dropped } = declaredTables(root, this.store);
    this.#all = all;
    for (const rows of all) this.#bind(root, rows);
    this.begin(true);
    open(this.store, all, dropped);
    this.#maps = [];
    load?.();
    // A migration may look at the state.
    all.forEach(sample);
    for (const [rows, map] of this.#maps) this.#move(rows, map);
    this.#maps = undefined;
    this.commit();
    this.end(true);
    for (const { name } of all) root.unsaved.add(name);
  }

  /** @param {boolean} canWrite */
  begin(canWrite) {
    this.store.call = { canWrite };
  }

  commit() {
    unwatchAll();
    for (const rows of this.#all) rows.commit();
  }

  /** True if a refused command must be undone even if it checks first. @param {unknown} refusal */
  mustUndo(refusal) {
    return this.store.hasWritten || refusal instanceof TableRefusal;
  }

  /** Ends a call, however it went. @param {boolean} isKept The state stays as it is, and may hold rows. */
  end(isKept) {
    unwatchAll();
    for (const rows of this.#all) rows.release(isKept);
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
    // Go writes an empty map so.
    if (map === null || map === undefined) return;
    if (rows.version > 1 && map instanceof Map && map.size > 0) {
      throw new StateError(`the entries of the state's ${rows.name} have no version. Move them into a table of version 1 first`);
    }
    const { isTuple, parts } = rows.keys;
    try {
      if (!(map instanceof Map)) throw new TypeError("it is no Map");
      for (const [bare, row] of map) {
        const key = isTuple && bare.length === parts.length ? parts.map((part, at) => valueOf(part, bare[at])) : bare;
        if (rows.has(key)) throw new TypeError(`the key ${key} would be there twice`);
        rows.set(key, row);
        // Otherwise the memory would hold each row twice.
        rows.commit();
        rows.release(true);
      }
    } catch (error) {
      const reason = error instanceof Misfit ? error.reason : messageOf(error);
      throw new StateError(`the state's ${rows.name} cannot move into the table: ${reason}. \`static formerFields\` can convert it`);
    }
  }
}
