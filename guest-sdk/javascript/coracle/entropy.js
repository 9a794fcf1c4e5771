// Provides random numbers, and notices a module that reads them or the clock while the build imports it.
//
// Such a module may have seeded a generator, which every instance would then continue with the same numbers. The build
// therefore starts again, and leaves the import of all modules to each instance.

import { SEEDED_ON_IMPORT } from "./kind.js";

/** The maximum number of random bytes in one host call. */
const MAX_DRAW = 65_536;

/** @type {any} Untyped, because these globals implement only part of their browser interfaces. */
const globals = globalThis;

const { now } = Date;
const engineRandom = Math.random;

let hasRead = false;

/** @type {(size: number) => Uint8Array} Only the build uses this source. */
let draw = (size) => {
  hasRead = true;
  return Uint8Array.from({ length: size }, () => engineRandom() * 256);
};

const random = () => {
  const [high, low] = new Uint32Array(draw(8).buffer);
  return (high * 2 ** 21 + (low >>> 11)) / 2 ** 53;
};

// Packages such as lodash keep a reference to these functions when they are imported.
Math.random = random;
Date.now = () => {
  hasRead = true;
  return now();
};

globals.crypto = {
  /** @param {ArrayBufferView} array */
  getRandomValues(array) {
    const bytes = new Uint8Array(array.buffer, array.byteOffset, array.byteLength);
    for (let at = 0; at < bytes.length; at += MAX_DRAW) bytes.set(draw(Math.min(bytes.length - at, MAX_DRAW)), at);
    return array;
  },

  randomUUID() {
    /** @type {any} */
    const bytes = draw(16);
    bytes[6] = (bytes[6] & 15) | 64;
    bytes[8] = (bytes[8] & 63) | 128;
    return bytes.toHex().replace(/(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
  },
};

/** Returns a function that stops the build if the modules that have been imported so far must be imported later. */
export function importCheck() {
  const mustDefer = hasRead && !globals.coracleIsDeferred;
  return () => {
    if (mustDefer) throw new Error(SEEDED_ON_IMPORT);
  };
}

/** Switches to the host's random numbers. @param {(size: number) => Uint8Array} source */
export function drawFrom(source) {
  draw = source;
  Date.now = now;
  // A module may have installed its own generator, whose state is not saved in snapshots.
  Math.random = random;
}
