// Compares timers as a node does. The SDK writes each Date in one way, but a schema can declare a string as a time.

import { parseExact } from "../bare.js";
import { mismatch, partOf } from "../outputs.js";

/** @import { Described } from "../described.js" */
/** @import { Method } from "../methods.js" */

const INSTANT = /^(\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d)(?:\.(\d+))?(Z|[+-]\d\d:\d\d)$/;

/** @type {(method: Method, json: string) => string} Returns a key that is equal for equivalent timer arguments. */
export function timerKey({ params = [] }, json) {
  const properties = Object.fromEntries(params.map(({ name, type }) => [name, type]));
  const defaults = params.filter((param) => param.default !== undefined).map((param) => [param.name, param.default]);
  return comparable({ properties }, Object.assign(Object.fromEntries(defaults), parseExact(json)));
}

/** @type {(type: Described, json: unknown) => string} */
function comparable(type, json) {
  const fitting = type.anyOf?.filter((option) => !mismatch(option, json, ""));
  if (fitting) return comparable(fitting.length === 1 ? fitting[0] : {}, json);
  if (typeof json === "string") {
    const [, time, fraction = "", offset] = (type.format === "date-time" && INSTANT.exec(json)) || [];
    return time ? `@${Date.parse(time + offset)}.${fraction.padEnd(9, "0")}` : JSON.stringify(json);
  }
  if (json === null || typeof json !== "object") return String(json);
  const parts = Object.entries(json).map(([key, item]) => {
    const label = type["x-set"] ? "" : comparable(type["x-keys"] ?? {}, key);
    return `${label}:${comparable(partOf(type, key), item)}`;
  });
  return Array.isArray(json) ? `[${parts.sort()}]` : `{${parts.sort()}}`;
}
