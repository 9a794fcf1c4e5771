// Describes the tables to the host, and reads the catalog that the host writes (docs/reference/contract-tables.md).

import { toLetters, toText } from "../bytes.js";
import { StateError } from "../places.js";
import { readerFingerprint } from "./fingerprint.js";
import { canonical } from "./forms.js";
import { HostTable } from "./store.js";
import { UnbuiltIndex } from "./unbuilt.js";

/** @import { Rows } from "./rows.js" */
/**
 * @typedef {object} Entry
 * @property {string[]} key
 * @property {number} current
 * @property {Rows["layouts"]} layouts
 * @property {Record<string, { unique: boolean, state?: string }>} [indexes]
 */

export const CATALOG = ".catalog";

export const FIXED_DECLARATIONS =
  "A node reads the declarations of tables without the fsm's settings, so only `migrate` may depend on config()";

/** Returns a table's item in the schema. @param {Rows} rows */
export function declarationOf(rows) {
  return {
    name: rows.name,
    key: rows.keys.kinds,
    version: rows.version,
    migrates: rows.migrate !== undefined,
    type: { ...rows.values.form, "x-reader": readerFingerprint(rows) },
    indexes: rows.indexes.map(({ name, unique, encoding }) => ({ name, unique, encoding })),
  };
}

/** @type {(rows: Rows) => Entry | undefined} */
export function catalogEntry({ store, name }) {
  const stored = new HostTable(store, CATALOG).get(toLetters(name));
  return stored && JSON.parse(toText(stored.value));
}

/**
 * Loads a table's layouts from the catalog. Throws a StateError if the catalog differs from the declaration.
 * @param {Rows} rows
 */
export function readLayouts(rows) {
  const entry = catalogEntry(rows);
  if (!entry?.layouts[entry.current]) {
    const remedy = `Declare it unconditionally, as \`${rows.name} = new Table(...)\``;
    throw new StateError(`the host's catalog lacks the table ${rows.name}. ${remedy}. ${FIXED_DECLARATIONS}`);
  }
  const difference = differenceOf(rows, entry);
  if (difference) {
    throw new StateError(`the table ${rows.name} has ${difference} than the plugin declares. ${FIXED_DECLARATIONS}`);
  }
  rows.layout = entry.current;
  rows.layouts = entry.layouts;
  for (const index of rows.indexes) {
    if (entry.indexes?.[index.name].state === "filling") index.unbuilt = new UnbuiltIndex(index);
  }
}

/** @type {(rows: Rows, entry: Entry) => string | undefined} */
function differenceOf(rows, { key, current, layouts, indexes = {} }) {
  if (key.join() !== rows.keys.kinds.join()) return "another key";
  if (layouts[current].version !== rows.version) return "another version";
  if (canonical(layouts[current].type) !== canonical(rows.values.form)) return "another row type";
  const hasAll = rows.indexes.every(({ name, unique }) => indexes[name]?.unique === unique);
  return hasAll && Object.keys(indexes).length === rows.indexes.length ? undefined : "other indexes";
}
