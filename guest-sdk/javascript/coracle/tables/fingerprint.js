// Hashes the declarations that affect how a table is read, but do not appear in its row type or key kinds.
//
// The fingerprint is part of the declared type, so the host converts, and thereby validates, all rows when it changes.

import { hasMethods } from "../kind.js";

/** @import { Type } from "../types.js" */
/** @import { Rows } from "./rows.js" */

const [FNV_OFFSET, FNV_PRIME] = [0xcbf29ce484222325n, 0x100000001b3n];

/**
 * Returns the fingerprint, or undefined if the row type and the key kinds describe the table completely.
 * @type {(rows: Rows) => string | undefined}
 */
export function readerFingerprint({ keys, values }) {
  const { classes } = values;
  /** @type {Set<string>} */
  const facts = new Set();
  /** @type {Set<Function>} */
  const visited = new Set();

  /** @type {(type: Type | undefined, path: string, isHidden: boolean) => void} */
  const visit = (type, path, isHidden) => {
    if (isHidden || type?.kind === "set") facts.add(`${path}: ${type?.kind} ${type?.want}`);
    // An untyped value can be an instance of any named class, and a typed value an instance of any subclass.
    if (!type || type.kind === "class") return visitClasses(type?.declared ?? Object);
    if (type.kind === "map") visit(type.key, `${path}[key]`, isHidden);
    if (type.isOpen || ["list", "set", "map"].includes(type.kind)) visit(type.item, `${path}[]`, isHidden);
    type.parts?.forEach((part, at) => visit(part, `${path}[${at}]`, isHidden));
    type.fields?.forEach((field, name) => visit(field.type, `${path}.${name}${field.isOptional ? "?" : ""}`, isHidden));
  };

  /** @param {Function} Base */
  const visitClasses = (Base) => {
    if (visited.has(Base)) return;
    visited.add(Base);
    const isCandidate = (/** @type {Function} */ Class) => Class === Base || Class.prototype instanceof Base;
    for (const hook of classes.hooks.values()) {
      if (isCandidate(hook.class)) facts.add(`${classes.names.get(hook.class)}: ${hook.load}`);
    }
    for (const { Class, name, expected, types } of classes.layouts.values()) {
      if (!isCandidate(Class) || hasMethods(Class) || (Class !== Base && !classes.names.has(Class))) continue;
      facts.add(`${name}: ${expected.toSorted()}`);
      for (const field of [...expected, ...types.keys()]) visit(types.get(field), `${name}.${field}`, true);
    }
  };

  visit(values.type, "row", false);
  keys.parts.forEach((part, at) => (part.values || part.declared === BigInt) && visit(part, `key[${at}]`, true));
  return facts.size > 0 ? hash([...facts].sort().join("\n")) : undefined;
}

/** @param {string} text */
function hash(text) {
  let sum = FNV_OFFSET;
  for (let at = 0; at < text.length; at++) sum = ((sum ^ BigInt(text.charCodeAt(at))) * FNV_PRIME) % 2n ** 64n;
  return sum.toString(16);
}
