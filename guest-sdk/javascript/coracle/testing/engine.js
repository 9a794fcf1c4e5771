// Polyfills the QuickJS features that the SDK uses and older Node.js releases lack.

import v8 from "node:v8";
import vm from "node:vm";
import { structuredClone as clone } from "../web/clone.js";
import "./iterators.js";

/** @type {typeof globalThis} Jest runs a test in a context of its own, whose `process` is only a copy. */
export const mainGlobal = vm.runInThisContext("globalThis");

// Under Jest, a clone would have the prototypes of the main context, which a machine's state cannot hold.
if (mainGlobal !== globalThis) Object.assign(globalThis, { structuredClone: clone });

/** @type {(owner: object, name: string, value: unknown) => void} */
function supply(owner, name, value) {
  if (!(name in owner)) Object.defineProperty(owner, name, { value, writable: true, configurable: true });
}

if (!("rawJSON" in JSON)) {
  v8.setFlagsFromString("--harmony-json-parse-with-source");
  supply(JSON, "rawJSON", vm.runInNewContext("JSON.rawJSON"));
}

/** @this {Uint8Array} */
function toBase64() {
  return Buffer.from(this).toString("base64");
}

supply(Uint8Array.prototype, "toBase64", toBase64);
supply(Uint8Array, "fromBase64", (/** @type {unknown} */ text) => {
  if (typeof text !== "string") throw new TypeError("base64 input must be a string");
  return new Uint8Array(Buffer.from(atob(text), "latin1"));
});
