// Rolls back a state in place. A node achieves the same by restoring the whole memory.

import { privateFields, readPrivate, writePrivate } from "./privates.js";

/** Records every object reachable from the state, and returns a function that restores them. @param {object} state */
export function checkpoint(state) {
  /** @type {(() => void)[]} */
  const undos = [];
  const seen = new Set([state]);
  /** @type {object[]} */
  const todo = [state];
  /** @param {unknown} value */
  const reach = (value) => {
    if (typeof value === "object" && value !== null && !seen.has(value)) todo.push((seen.add(value), value));
  };
  while (todo.length > 0) {
    // Read private fields in batches, because an inspector request costs about the same for one object or many.
    /** @type {Map<string, object[]>} */
    const holders = new Map();
    for (let object = todo.pop(); object; object = todo.pop()) {
      undos.push(recordObject(object, reach));
      for (const field of privateFields(object)) {
        if (!holders.has(field)) holders.set(field, []);
        holders.get(field)?.push(object);
      }
    }
    for (const [field, objects] of holders) {
      const values = readPrivate(field, objects);
      values.forEach(reach);
      undos.push(() => writePrivate(field, objects, values));
    }
  }
  return () => undos.forEach((undo) => undo());
}

/** @type {(object: object, reach: (value: unknown) => void) => () => void} */
function recordObject(object, reach) {
  if (ArrayBuffer.isView(object)) {
    reach(object.buffer);
    return () => {};
  }
  const keys = Reflect.ownKeys(object);
  const properties = keys.map((key) => Reflect.getOwnPropertyDescriptor(object, key) ?? {});
  for (const { value } of properties) reach(value);
  const undoContents = recordContents(object, reach);
  return () => {
    const present = Reflect.ownKeys(object);
    // The order of keys is part of the state.
    if (keys.length !== present.length || keys.some((key, at) => key !== present[at])) {
      for (const key of present) Reflect.deleteProperty(object, key);
    }
    keys.forEach((key, at) => Reflect.defineProperty(object, key, properties[at]));
    undoContents?.();
  };
}

/**
 * Records the contents of a built-in object, and returns a function that restores them.
 * @type {(object: object, reach: (value: unknown) => void) => (() => void) | undefined}
 */
function recordContents(object, reach) {
  // Use the prototype methods, so that no subclass override runs.
  if (object instanceof Map) {
    const entries = [...Map.prototype.entries.call(object)];
    for (const entry of entries) entry.forEach(reach);
    return () => {
      Map.prototype.clear.call(object);
      for (const [key, value] of entries) Map.prototype.set.call(object, key, value);
    };
  }
  if (object instanceof Set) {
    const items = [...Set.prototype.values.call(object)];
    items.forEach(reach);
    return () => {
      Set.prototype.clear.call(object);
      for (const item of items) Set.prototype.add.call(object, item);
    };
  }
  if (object instanceof Date) {
    const time = object.getTime();
    return () => void Date.prototype.setTime.call(object, time);
  }
  if (object instanceof ArrayBuffer) {
    const bytes = new Uint8Array(object.slice(0));
    return () => {
      if (object.resizable) object.resize(bytes.length);
      new Uint8Array(object).set(bytes);
    };
  }
}
