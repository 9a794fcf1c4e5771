// Controls the random numbers of a conversion.
//
// A row's numbers depend only on the log entry, the table and the key, so a lookup sees the values that the row is
// stored with. When lookups.js repeats a conversion, the numbers of the rows that it looks up vary instead.

/** Later draws of a row are not biased, so that a loop that rejects some numbers ends. */
const MAX_BIASED_DRAWS = 16;

/** The steps of the generator after each character of a row's name, and before the first number. */
const [ROUNDS_PER_CHARACTER, WARM_UP_ROUNDS] = [4, 16];

/** @type {any} Untyped, because a plugin has only part of the browser's `crypto`. */
const globals = globalThis;

/**
 * Returns a source of 32-bit numbers for one row. It is the generator SFC32, whose state absorbs the row's name.
 * @param {Uint32Array} seed @param {string} row
 */
function streamOf([a, b, c, counter], row) {
  const next = () => {
    const result = (a + b + counter++) >>> 0;
    a = b ^ (b >>> 9);
    b = (c + (c << 3)) | 0;
    c = (((c << 21) | (c >>> 11)) + result) | 0;
    return result;
  };
  for (let at = 0; at < row.length; at++) {
    a ^= row.charCodeAt(at) + 1;
    for (let round = 0; round < ROUNDS_PER_CHARACTER; round++) next();
  }
  for (let round = 0; round < WARM_UP_ROUNDS; round++) next();
  return next;
}

export class Draws {
  /** Whether the conversion of another row has drawn a number. */
  hasLookupDrawn = false;
  /** Whether other rows get new numbers in each run. */
  varies = false;
  #seed;
  /** @type {{ row: string, stream?: () => number, lookupDraws?: number }} The row that draws now. */
  #current;

  /** @param {Uint32Array} seed @param {string} row The table and the key. */
  constructor(seed, row) {
    this.#seed = seed;
    this.#current = { row };
  }

  /**
   * Runs the conversion. With a `bias`, the random bytes of other rows all have that value.
   * @template T @param {() => T} convert @param {number} [bias]
   */
  run(convert, bias) {
    const { crypto } = globals;
    const [{ random }, { getRandomValues, randomUUID }] = [Math, crypto];
    /** @type {(size: number) => Uint8Array} */
    const draw = (size) => this.#draw(new Uint8Array(size), (bytes) => getRandomValues.call(crypto, bytes), bias);
    this.#current.stream = undefined;
    Math.random = () => {
      const [high, low] = new Uint32Array(draw(8).buffer);
      return (high * 2 ** 21 + (low >>> 11) || 1) / 2 ** 53;
    };
    crypto.randomUUID = () => uuidOf(draw(16));
    crypto.getRandomValues = (/** @type {ArrayBufferView} */ array) => {
      new Uint8Array(array.buffer, array.byteOffset, array.byteLength).set(draw(array.byteLength));
      return array;
    };
    try {
      return convert();
    } finally {
      Math.random = random;
      crypto.randomUUID = randomUUID;
      crypto.getRandomValues = getRandomValues;
    }
  }

  /** Converts another row. @template T @param {string} row @param {() => T} decode */
  lookUp(row, decode) {
    const outer = this.#current;
    this.#current = { row, lookupDraws: 0 };
    try {
      return decode();
    } finally {
      this.#current = outer;
    }
  }

  /** @type {(bytes: Uint8Array, fill: (bytes: Uint8Array) => Uint8Array, bias: number | undefined) => Uint8Array} */
  #draw(bytes, fill, bias) {
    const current = this.#current;
    if (current.lookupDraws !== undefined) {
      this.hasLookupDrawn = true;
      if (bias !== undefined && current.lookupDraws++ < MAX_BIASED_DRAWS) return bytes.fill(bias);
      if (this.varies) return fill(bytes);
    }
    const next = (current.stream ??= streamOf(this.#seed, current.row));
    for (let at = 0, word = 0; at < bytes.length; at++) bytes[at] = word = at % 4 === 0 ? next() : word >>> 8;
    return bytes;
  }
}

/** @param {Uint8Array} bytes */
function uuidOf(bytes) {
  bytes[6] = (bytes[6] & 15) | 64;
  bytes[8] = (bytes[8] & 63) | 128;
  const digits = Array.from(bytes, (byte) => byte.toString(16).padStart(2, "0")).join("");
  return digits.replace(/(.{8})(.{4})(.{4})(.{4})/, "$1-$2-$3-$4-");
}
