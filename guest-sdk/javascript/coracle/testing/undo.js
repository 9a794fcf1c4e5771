// Puts a state back as it was, in the same objects. A node does that with the whole memory.

import { privateFields, readPrivate, writePrivate } from "./privates.js";

/**
 * Notes all that the state reaches, and returns the function that brings it back.
 * @param {object} state
 */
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
    // One question to the engine for many objects costs little more than for one.
    /** @type {Map<string, object[]>} */
    const holders = new Map();
    for (let object = todo.pop(); object; object = todo.pop()) {
      undos.push(noted(object, reach));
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
function noted(object, reach) {
  if (ArrayBuffer.isView(object)) {
    reach(object.buffer);
    return () => {};
  }
  const keys = Reflect.ownKeys(object);
  const properties = keys.map((key) => Reflect.getOwnPropertyDescriptor(object, key) ?? {});
  for (const { value } of properties) reach(value);
  const undoContents = notedContents(object, reach);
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

/** @type {(object: object, reach: (value: unknown) => void) => (() => void) | undefined} Notes what a built-in object holds. */
function notedContents(object, reach) {
  // The methods are taken from the prototypes, so that none of a subclass runs.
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
