// Cases for `sort` and `toSorted`, above all with comparators that do not return 0 for a tie.

/** @type {Record<string, (a: number, b: number) => any>} */
const COMPARATORS = {
  difference: (a, b) => a - b,
  less: (a, b) => (a < b ? -1 : 1),
  greater: (a, b) => (a > b ? 1 : -1),
  descending: (a, b) => (a < b ? 1 : -1),
  neverPositive: (a, b) => (a < b ? -1 : 0),
  neverNegative: (a, b) => (a > b ? 1 : 0),
  boolean: (a, b) => a > b,
  text: (a, b) => `${a - b}`,
  reverse: () => -1,
  nothing: () => undefined,
};

/** Returns lists of keys with ties. The lengths surround those at which engines change their algorithm. */
function keyLists() {
  let seed = 1;
  const draw = (/** @type {number} */ bound) => (seed = (seed * 48_271) % (2 ** 31 - 1)) % bound;
  return [0, 1, 2, 3, 4, 5, 7, 11, 33, 64, 65, 200].flatMap((length) => [
    Array.from({ length }, () => draw(3)),
    Array.from({ length }, () => draw(length)),
    Array.from({ length }, (_, at) => (at % 50) >> 2),
    Array.from({ length }, (_, at) => (length - at) >> 1),
  ]);
}

/** @typedef {(label: string, run: () => unknown) => void} Check */

/** @param {Check} check @param {(positions: number[], compare: (a: number, b: number) => number) => Iterable<number>} sort */
function checkTies(check, sort) {
  const lists = keyLists();
  for (const [name, compare] of Object.entries(COMPARATORS)) {
    for (const [at, keys] of lists.entries()) {
      check(`${name} ${at}`, () => [...sort([...keys.keys()], (a, b) => compare(keys[a], keys[b]))].join());
    }
  }
}

/** @type {Record<string, (check: Check) => void>} */
export const SORTING = {
  sort: (check) => checkTies(check, (positions, compare) => positions.sort(compare)),
  typedSort: (check) => checkTies(check, (positions, compare) => Uint8Array.from(positions).sort(compare)),

  sortRules(check) {
    class List extends Array {}
    class Bytes extends Uint8Array {}
    /** @type {Record<string, () => any>} */
    const receivers = {
      sparse: () => Object.assign(Array(7), { 0: 3, 2: undefined, 3: 1, 5: 2 }),
      arrayLike: () => ({ 0: 2, 2: 1, 3: 0, length: "3.5" }),
      frozen: () => Object.freeze([2, 1]),
      subclass: () => List.of(5, 2, 4, 1),
      typed: () => Bytes.of(5, 2, 4, 1),
      big: () => BigInt64Array.of(2n, 1n),
      string: () => "ba",
      null: () => null,
    };
    const ties = (/** @type {any} */ a, /** @type {any} */ b) => (Number(a) % 2 > Number(b) % 2 ? 1 : -1);
    const comparators = [undefined, null, ties, () => -1n, () => JSON.parse("")];
    for (const [name, make] of Object.entries(receivers)) {
      for (const method of ["sort", "toSorted"]) {
        for (const [at, compare] of comparators.entries()) {
          const array = make();
          check(`${name}.${method} ${at}`, () => {
            const result = (array?.[method] ?? /** @type {any} */ ([])[method]).call(array, compare);
            return [result === array, result instanceof List, Object.entries(result)];
          });
          check(`${name} afterwards`, () => Object.entries(array));
        }
      }
    }
    check("methods", () => [[].sort.name, [].toSorted.length, Object.keys(Array.prototype)]);
  },
};
