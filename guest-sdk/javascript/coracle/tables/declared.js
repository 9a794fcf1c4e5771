// Finds the tables of a new machine, and validates their declarations.

import { Root } from "../classes.js";
import { StateError } from "../places.js";
import { declarations } from "../table.js";
import { FIXED_DECLARATIONS } from "./catalog.js";
import { Rows, messageOf } from "./rows.js";
import { MAX_NAME_BYTES, MAX_TABLES } from "./store.js";

/** @import { Classes, Layout } from "../classes.js" */
/** @import { Options } from "../table.js" */
/** @import { Store } from "./store.js" */

/** Matches table and field names. Dots and commas are separators in index names, and private fields are excluded. */
const NAME = /^(?!#)[ -+\-/-~\xa0-\uffff]+$/;

/** @type {(value: unknown) => boolean} */
const isName = (value) => typeof value === "string" && NAME.test(value);

/** @type {(list: unknown) => boolean} */
const areIndexes = (list) =>
  Array.isArray(list) &&
  list.every((index) => isName(index) || (Array.isArray(index) && index.length > 0 && index.every(isName)));

/** @type {(root: Root) => [string, unknown][]} */
export const fieldsOf = (root) => Array.from(root.first.keys(), (name) => [name, root.describe(name)?.value]);

/**
 * The fields of a machine that is created without settings. If the constructor fails, these are only the tables that
 * rewrite.js has found. A real bug in the constructor shows when the machine starts.
 * @type {(Machine: any, classes: Classes) => [string, unknown][]}
 */
export function fieldsWithoutSettings(Machine, classes) {
  try {
    return fieldsOf(new Root(new Machine(), classes));
  } catch {
    const machine = Object.create(Machine.prototype);
    try {
      for (const Part of classes.layout(Machine).chain) Part.coracleTables?.call(machine);
    } catch (error) {
      throw new StateError(`the tables cannot be declared: ${messageOf(error)}. ${FIXED_DECLARATIONS}`);
    }
    return Object.entries(machine);
  }
}

/**
 * Returns the declared and the dropped tables. Throws a StateError that lists all invalid declarations.
 * @param {[string, any][]} fields
 * @param {Layout} layout The layout of the machine's class.
 * @param {Classes} classes
 * @param {Store} store
 * @returns {{ all: Rows[], dropped: string[] }}
 */
export function declaredTables(fields, layout, classes, store) {
  const { faults } = classes;
  const dropped = [...new Set(layout.chain.flatMap((Part) => Part.droppedTables ?? []))];
  const all = [];
  for (const [name, value] of fields) {
    const declaration = declarations.get(value);
    if (!declaration) continue;
    const fault = declaration.rows
      ? "is also in another field: give each a `new Table`"
      : faultOf(name, declaration.options, dropped);
    if (fault) faults.push(`the table ${name} ${fault}`);
    else all.push((declaration.rows = new Rows(name, declaration, store, classes)));
  }
  faults.push(...all.flatMap((rows) => [...faultsOfIndexes(rows)]));
  // The catalog counts as one table.
  if (all.flatMap((rows) => [rows, ...rows.indexes]).length >= MAX_TABLES) {
    faults.push(`a machine must have fewer than ${MAX_TABLES} tables and indexes`);
  }
  if (faults.length > 0) throw new StateError(`these declarations cannot be used: ${faults.join(" | ")}`);
  return { all, dropped };
}

/** @type {(name: string, options: Options, dropped: string[]) => string | undefined} */
function faultOf(name, { indexes = [], unique = [], version = 1, migrate, ...others }, dropped) {
  if (!isName(name)) return "must be a public field, without a dot or comma in its name";
  if (dropped.includes(name)) return "is also in `droppedTables`: remove the table or that entry";
  if (Object.keys(others).length > 0) {
    return `has \`${Object.keys(others)[0]}\`: expected only indexes, unique, version, migrate`;
  }
  if (!areIndexes(indexes) || !areIndexes(unique)) {
    return 'must list its indexes as public fields, such as ["owner", ["owner", "day"]]';
  }
  if (version >>> 0 !== version || version < 1) return `has the version ${version}: expected a positive integer`;
  if (migrate !== undefined && typeof migrate !== "function") return "has a `migrate` that is not a function";
}

/** @param {Rows} rows */
function* faultsOfIndexes({ name, host, indexes, indexed, values }) {
  const isLong = [host, ...indexes.map((index) => index.host)].some((table) => table.name.length > MAX_NAME_BYTES);
  if (isLong) {
    yield `the name of the table ${name} exceeds the limit of ${MAX_NAME_BYTES} bytes, including index fields`;
  }
  if (new Set(indexes.map((index) => index.name)).size < indexes.length) {
    yield `the table ${name} has an index twice: \`unique\` already creates an index`;
  }
  for (const field of indexed) {
    const found = values.fieldsOf(values.type)?.get(field);
    const type = found?.type?.kind === "nullable" ? found.type.parts?.[0] : found?.type;
    if (!found) yield `the table ${name} has an index by ${field}, which the type of its rows lacks`;
    else if (type && (type.declared === Number || !["value", "check"].includes(type.kind))) {
      const supported = "String, Integer, BigInt, Boolean, Date, Uint8Array or oneOf()";
      yield `the table ${name} cannot have an index by ${field}: expected ${supported}`;
    }
  }
}
