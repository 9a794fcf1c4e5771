// Adds the iterator helpers that a plugin has, such as `table.values().filter()`, to releases of Node.js before 22.

/** @typedef {(item: unknown, position: number) => any} Callback */

/** @type {(items: Iterable<unknown>, test: Callback) => { item: unknown } | undefined} */
function search(items, test) {
  let position = 0;
  for (const item of items) if (test(item, position++)) return { item };
}

/** @param {number} given */
function countOf(given) {
  const count = Math.trunc(given);
  if (count >= 0) return count;
  throw new RangeError(`a count must be 0 or more, not ${given}`);
}

/** @type {Record<string, (this: Iterable<unknown>, ...args: any[]) => unknown>} */
const HELPERS = {
  *map(convert) {
    let position = 0;
    for (const item of this) yield convert(item, position++);
  },
  *flatMap(convert) {
    let position = 0;
    for (const item of this) yield* convert(item, position++);
  },
  *filter(test) {
    let position = 0;
    for (const item of this) if (test(item, position++)) yield item;
  },
  *take(count) {
    let left = countOf(count);
    if (left === 0) return;
    for (const item of this) {
      yield item;
      if (--left === 0) return;
    }
  },
  *drop(count) {
    let left = countOf(count);
    for (const item of this) if (left-- <= 0) yield item;
  },
  reduce(combine, ...initial) {
    let [result, position] = [initial, 0];
    for (const item of this) {
      result = [result.length > 0 ? combine(result[0], item, position) : item];
      position++;
    }
    if (result.length === 0) throw new TypeError("reduce() of an empty iterator needs an initial value");
    return result[0];
  },
  toArray() {
    return [...this];
  },
  forEach(visit) {
    search(this, (item, position) => void visit(item, position));
  },
  find(test) {
    return search(this, test)?.item;
  },
  some(test) {
    return Boolean(search(this, test));
  },
  every(test) {
    return !search(this, (item, position) => !test(item, position));
  },
};

const prototype = Object.getPrototypeOf(Object.getPrototypeOf([].values()));
for (const [name, value] of Object.entries(HELPERS)) {
  if (!(name in prototype)) Object.defineProperty(prototype, name, { value, writable: true, configurable: true });
}
