// Simulates the host's part in an upgrade of tables: the checks, the catalog and the conversion of rows.

import { fromUtf8, toBytes, toLetters, toText } from "../bytes.js";
import { StateError } from "../places.js";
import { CATALOG, catalogEntry, declarationOf } from "../tables/catalog.js";
import { decodedParts, shownKey } from "../tables/keys.js";
import { messageOf } from "../tables/rows.js";
import { HostTable } from "../tables/store.js";
import { UnbuiltIndex } from "../tables/unbuilt.js";
import { structuredClone } from "../web/clone.js";
import { obstacleOf } from "./compatibility.js";
import { snapshotOf } from "./upgrade.js";

/** @import { Root } from "../classes.js" */
/** @import { Index } from "../tables/indexes.js" */
/** @import { Rows } from "../tables/rows.js" */
/** @import { Tables } from "../tables/tables.js" */
/** @import { MemoryStore } from "./store.js" */

/**
 * Starts a machine on the rows of a store. After a StateError, the store must be discarded.
 * @type {(tables: Tables, store: MemoryStore, root: Root, load?: () => void) => void}
 */
export function startTables(tables, store, root, load) {
  tables.attach(root);
  dropUndeclared(tables, store);
  const changed = tables.all.filter((rows) => prepare(rows, store));
  tables.start(root, load);
  if (changed.length === 0) return;
  const state = stateOf(root);
  const native = globalThis.structuredClone;
  // Use the plugin's `structuredClone`, because the Node.js version rejects the proxies that keep maps in order.
  Object.assign(globalThis, { structuredClone });
  try {
    const converted = changed.map((rows) => convertAll(tables, rows));
    if (stateOf(root) !== state) {
      throw new StateError("a migration has changed the state. Only read the state in `migrate`");
    }
    changed.forEach((rows, at) => {
      const oldLayout = rows.layouts[converted[at][0]?.layout];
      store.retain(rows.host.name, JSON.stringify(oldLayout), () => replaceRows(rows, converted[at]));
    });
  } finally {
    globalThis.structuredClone = native;
    for (const index of changed.flatMap((rows) => rows.indexes)) index.unbuilt = undefined;
    tables.end(false);
  }
}

/**
 * Returns a snapshot for comparison, or undefined if the state has a class that only a plugin can save.
 * @param {Root} root
 */
function stateOf(root) {
  try {
    return Buffer.concat(snapshotOf(root)).toString("latin1");
  } catch {
    return undefined;
  }
}

/** @param {Tables} tables @param {MemoryStore} memory */
function dropUndeclared({ all, dropped, store }, memory) {
  const catalog = new HostTable(store, CATALOG);
  const declared = all.map((rows) => rows.name);
  const declaredIndexes = all.flatMap((rows) => rows.indexes.map((index) => index.fullName));
  const indexes = [];
  for (const { key, value } of [...catalog.scan({})]) {
    for (const index of Object.keys(JSON.parse(toText(value)).indexes ?? {})) indexes.push(`${fromUtf8(key)}.${index}`);
    if (!declared.includes(fromUtf8(key))) catalog.remove(key);
  }
  for (const name of memory.names()) {
    const isIndex = indexes.includes(name);
    if ((isIndex ? declaredIndexes : declared).includes(name)) continue;
    if (!isIndex && !dropped.includes(name)) {
      const remedy = `Keep it, or add \`static droppedTables = ["${name}"]\`, which deletes its rows`;
      throw new StateError(`the table ${name} has rows, and this build lacks it. ${remedy}`);
    }
    new HostTable(store, name).clear();
  }
}

/** @type {(rows: Rows, store: MemoryStore) => boolean} Writes the catalog's entry. True if rows need converting. */
function prepare(rows, store) {
  const { name, key, version, type } = declarationOf(rows);
  const indexes = Object.fromEntries(rows.indexes.map(({ name, unique }) => [name, { unique }]));
  const old = rows.count() > 0 ? catalogEntry(rows) : undefined;
  const current = (old?.current ?? 0) + 1;
  /** @type {Rows["layouts"]} */
  const layouts = { [current]: { version, type } };
  if (old) {
    const layout = (layouts[old.current] = old.layouts[old.current]);
    const before = JSON.stringify([old.key, layout, old.indexes]);
    const after = JSON.stringify([key, layouts[current], indexes]);
    if (before === after && !after.includes('"x-opaque":true')) return false;
    const reinstated = store.reinstate(rows.host.name, JSON.stringify(layouts[current]));
    if (reinstated) layouts[reinstated] = layouts[current];
    const obstacle = obstacleOf(rows, old.key, reinstated ? layouts[current] : layout);
    if (obstacle) throw new StateError(`the table ${name} ${obstacle}`);
    const isConverted = JSON.stringify(layout) !== JSON.stringify(layouts[current]);
    for (const index of rows.indexes) {
      if (isConverted || !old.indexes?.[index.name]) index.unbuilt = new UnbuiltIndex(index);
    }
  }
  const entry = JSON.stringify({ key, current, layouts, indexes });
  new HostTable(rows.store, CATALOG).put(toLetters(name), 0, toBytes(entry));
  return old !== undefined;
}

/** @param {Tables} tables @param {Rows} rows */
function convertAll(tables, rows) {
  return Array.from(rows.host.scan({}), ({ key, layout, value }) => {
    try {
      return { key, layout, ...tables.convert(rows, key, rows.layouts[layout].version, value, false) };
    } catch (error) {
      const reason = `${messageOf(error)}. Correct the table's types or its \`migrate\``;
      throw new StateError(`the row ${shownKey(key)} of the table ${rows.name} cannot be read: ${reason}`);
    }
  });
}

/** @param {Rows} rows @param {ReturnType<typeof convertAll>} converted */
function replaceRows(rows, converted) {
  for (const { key, value } of converted) rows.host.put(key, rows.layout, value);
  rows.indexes.forEach((index, at) => replaceEntries(index, converted.map(({ entries }) => entries[at]).sort()));
}

/** @param {Index} index @param {string[]} entries In ascending order. */
function replaceEntries(index, entries) {
  index.host.clear();
  entries.forEach((entry, at) => {
    const fields = entry.slice(0, -index.rowKey(entry).length);
    if (index.unique && entries[at + 1]?.startsWith(fields) && !decodedParts(fields).includes(null)) {
      const keys = [entry, entries[at + 1]].map((duplicate) => shownKey(index.rowKey(duplicate))).join(" and ");
      const reason = `${index.fullName} must be unique, and two rows have ${shownKey(fields)} (the keys ${keys})`;
      throw new StateError(`the index ${index.fullName} has failed: ${reason}. Change the rows, and upgrade again`);
    }
    index.host.put(entry, 0, new Uint8Array(0));
  });
}
