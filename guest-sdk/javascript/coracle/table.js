// The public Table API. This module imports no code, so a machine without tables does not bundle `tables/`.

/** @import { Rows } from "./tables/rows.js" */
/** @import { Range } from "./tables/ranges.js" */
/** @import { Yielded } from "./tables/scans.js" */

/**
 * @typedef {object} Options
 * @property {(string | string[])[]} [indexes]
 * @property {(string | string[])[]} [unique]
 * @property {number} [version]
 * @property {(row: unknown, version: number) => unknown} [migrate]
 */

/**
 * @typedef {{ key: unknown, row: unknown, options: Options, rows?: Rows }} Declaration `rows` is set once the
 *   machine has started.
 */

/** @type {WeakMap<object, Declaration>} */
export const declarations = new WeakMap();

/** The error for a misplaced Table. build.js searches the bundle for this text to detect the use of tables. */
const MISPLACED = "a Table must be the first value of a public field of a machine with methods";

/** @param {Table} table */
function rowsOf(table) {
  const rows = declarations.get(table)?.rows;
  if (rows) return rows;
  throw new TypeError(`${MISPLACED}. A constructor cannot use it yet, but onStart() can. A test needs a Harness`);
}

/** The key of a selection's function that begins a scan. `Object.keys` and `for...in` do not report a symbol. */
const SCAN = Symbol("scan");

class Selection {
  /** @param {(range: Range, yielded: Yielded) => Generator<any>} scan */
  constructor(scan) {
    this[SCAN] = scan;
  }

  /** @returns {(range?: Range) => Generator<[unknown, unknown]>} */
  get scan() {
    return (range = {}) => this[SCAN](range, "entries");
  }

  /** @param {Range} [range] */
  entries(range) {
    return this.scan(range);
  }

  /** @param {(row: unknown, key: unknown, rows: this) => void} callback @param {unknown} [thisArg] */
  forEach(callback, thisArg) {
    for (const [key, row] of this.scan()) callback.call(thisArg, row, key, this);
  }

  /** @param {Range} [range] */
  keys(range = {}) {
    return this[SCAN](range, "keys");
  }

  /** @param {Range} [range] */
  values(range = {}) {
    return this[SCAN](range, "values");
  }

  [Symbol.iterator]() {
    return this.scan();
  }

  toJSON() {
    throw new TypeError("a table cannot be sent: send some rows, such as [...table.values({ limit: 100 })]");
  }
}

/** The result of `by`. If `size` or `length` were undefined, a comparison with them would silently be false. */
class IndexSelection extends Selection {
  get size() {
    let count = 0;
    this.forEach(() => count++);
    return count;
  }

  get length() {
    throw new TypeError("the result of by() is not an array: use `size`, or [...rows.values()]");
  }
}

export class Table extends Selection {
  /** The error of save.js for a table within the state. */
  static coracleObstacle = MISPLACED;

  /** @param {unknown} key @param {unknown} row @param {Options} options */
  constructor(key, row, options = {}) {
    super((range, yielded) => rowsOf(this).scan(range, yielded));
    declarations.set(this, { key, row, options });
    // Otherwise `table[key] = row` would seem to work.
    Object.freeze(this);
  }

  get size() {
    return rowsOf(this).count();
  }

  /** @param {unknown} key */
  get(key) {
    return rowsOf(this).get(key);
  }

  /** @param {unknown} key */
  has(key) {
    return rowsOf(this).has(key);
  }

  /** @param {unknown} key @param {unknown} row */
  set(key, row) {
    rowsOf(this).set(key, row);
    return this;
  }

  /** @param {unknown} key */
  delete(key) {
    return rowsOf(this).delete(key);
  }

  clear() {
    rowsOf(this).clear();
  }

  /** @param {string | string[]} fields @param {unknown[]} values */
  by(fields, ...values) {
    return new IndexSelection((range, yielded) => rowsOf(this).scanIndex(String(fields), values, range, yielded));
  }
}
