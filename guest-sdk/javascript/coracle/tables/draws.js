// Controls the random numbers of a repeated conversion: its own numbers repeat, and those of the rows it reads vary.

/** Later draws of a row are not biased, so that a loop that rejects some numbers ends. */
const MAX_BIASED_DRAWS = 16;

/** @type {any} Untyped, because a plugin has only part of the browser's `crypto`. */
const globals = globalThis;

export class Draws {
  /** Whether the conversion of another row has drawn a number. */
  hasLookupDrawn = false;
  /** @type {Map<string, any>} The conversion's own results, by position and kind. */
  #own = new Map();
  #position = 0;
  /** @type {number | undefined} The draws of the row that is being looked up. */
  #lookupDraws;

  /**
   * Runs the conversion. With a `bias`, the random bytes of other rows all have that value.
   * @template T @param {() => T} convert @param {number} [bias]
   */
  run(convert, bias) {
    const { crypto } = globals;
    const [{ random }, { getRandomValues, randomUUID }] = [Math, crypto];
    this.#position = 0;
    Math.random = () => this.#draw("number", random, bias, (byte) => (byte ? 1 - 2 ** -53 : 2 ** -53));
    crypto.randomUUID = () => this.#draw("uuid", () => randomUUID.call(crypto), bias, uuidOf);
    crypto.getRandomValues = (/** @type {ArrayBufferView} */ array) => {
      const size = array.byteLength;
      const fresh = () => getRandomValues.call(crypto, new Uint8Array(size));
      const bytes = this.#draw(`${size} bytes`, fresh, bias, (byte) => new Uint8Array(size).fill(byte));
      new Uint8Array(array.buffer, array.byteOffset, size).set(bytes);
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

  /** Converts another row. @template T @param {() => T} decode */
  lookUp(decode) {
    const outer = this.#lookupDraws;
    this.#lookupDraws = 0;
    try {
      return decode();
    } finally {
      this.#lookupDraws = outer;
    }
  }

  /** @type {<T>(kind: string, fresh: () => T, bias: number | undefined, biased: (byte: number) => T) => T} */
  #draw(kind, fresh, bias, biased) {
    if (this.#lookupDraws !== undefined) {
      this.hasLookupDrawn = true;
      return bias !== undefined && this.#lookupDraws++ < MAX_BIASED_DRAWS ? biased(bias) : fresh();
    }
    const id = `${this.#position++} ${kind}`;
    if (!this.#own.has(id)) this.#own.set(id, fresh());
    return this.#own.get(id);
  }
}

/** @param {number} byte */
const uuidOf = (byte) => (byte ? "ffffffff-ffff-4fff-bfff-ffffffffffff" : "00000000-0000-4000-8000-000000000000");
