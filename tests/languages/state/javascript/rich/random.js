// Random values of all types that a state can hold, and a description that tells any two of them apart.

class Shape {
  static made = 0;
  #secret = 1;
  tags = new Set();
  note;
  tell = () => this.#secret;
  constructor(secret) {
    this.#secret = secret;
    this.serial = ++Shape.made;
  }
}

class Circle extends Shape {
  #secret;
  constructor({ outer, inner }) {
    super(outer);
    this.#secret = inner;
  }
  #own() {
    return this.#secret;
  }
  get inner() {
    return this.#own();
  }
}

class Job {
  static fieldTypes = { at: Date, id: BigInt, seen: [Set], part: { bytes: Uint8Array }, next: Job };
  attempts = 0;
  constructor(id) {
    this.id = id;
  }
}

class Tally extends Map {
  writes = 0;
  set(key, item) {
    this.writes++;
    return super.set(key, item);
  }
}

class Group extends Set {
}

class Stack extends Array {
}

class Failure extends TypeError {
  constructor(code, cause) {
    super("failed", { cause });
    this.code = code;
  }
}

class Colour {
  static RED = new Colour("red");
  static BLUE = Object.freeze(new Colour("blue"));
  constructor(name) {
    this.name = name;
  }
}

/** Stands for a class of somebody else's: its value is in a closure. */
class Sealed {
  constructor(value) {
    this.open = () => value;
  }
}

const hook = { class: Sealed, save: (sealed) => [sealed.open()], load: ([value]) => new Sealed(value) };

const MARK = Symbol("mark");

function strategy() {}

const TEXTS = ["", "a", "0", "7", "12", "-1", ":", '":', "a\\", "~#ref", '~#:"a"', "~#state", "__proto__", "toJSON"];
TEXTS.push("constructor", "#secret", "\n", "\u00e9", "\ud83d\udef6", "\ud800", "2026-12-27T08:30:00Z", "NaN");
const NUMBERS = [0, -0, 1, -7, 0.1, 2 ** 53 - 1, 2 ** 53, -(2 ** 60), 1e21, 5e-324, NaN, Infinity, -Infinity];

/** Gives a function that makes random values. They share parts, also with those that it has made before. */
function values(seed, root) {
  const below = (n) => Math.floor(((seed = (Math.imul(seed, 1664525) + 1013904223) >>> 0) / 2 ** 32) * n);
  const one = (list) => list[below(list.length)];
  const known = [root];
  const put = (object, key, value) =>
    Object.defineProperty(object, key, { value, writable: true, enumerable: true, configurable: true });
  const bytes = () => Uint8Array.from({ length: below(5) }, () => below(256));
  const plain = [() => one(TEXTS), () => below(100), () => below(2) > 0, () => null];
  const leaves = [
    ...plain,
    () => one(NUMBERS),
    () => one([undefined, MARK, Symbol.for("all"), strategy, Job, Colour.RED, Colour.BLUE]),
    () => BigInt(below(9) - 4) ** BigInt(below(70)),
    () => one(known),
    () => kept(new Date(one([0, 1798360200123, -1, 8e15, -62198755200000, NaN]))),
    () => kept(bytes()),
    () => kept(one([new Float64Array([one(NUMBERS)]), new BigInt64Array([-5n]), bytes().buffer, new DataView(bytes().buffer)])),
    () => kept(Object.assign(/a.b/gu, { lastIndex: below(3) })),
    () => kept(Object.assign(new RangeError(one(TEXTS)), { code: below(9) })),
    () => kept(new Sealed(one([5n, null, new Set([below(3)]), [new Date(7)]]))),
    () => ((all) => [all.subarray(1), all.subarray(below(2), 2)])(new Uint8Array([1, 2, 3])),
  ];
  function kept(object) {
    known.push(object);
    return object;
  }
  return function value(depth, isPlain) {
    if (depth === 0 || below(4) === 0) return one(isPlain ? plain : leaves)();
    const part = () => value(depth - 1, isPlain);
    const filled = (object, add) => {
      kept(object);
      for (let left = below(4); left > 0; left--) add(object);
      return isPlain || below(9) > 0 ? object : one([Object.freeze, Object.seal, Object.preventExtensions])(object);
    };
    const containers = [
      () => filled([], (list) => list.push(part())),
      () => filled({}, (object) => put(object, one(TEXTS), part())),
      () => filled(new Map(), (map) => map.set(one(TEXTS), part())),
      () => filled(new Map(), (map) => map.set(part(), part())),
      () => filled(new Set(), (set) => set.add(part())),
      () => filled(new Tally(), (tally) => tally.set(part(), part())),
      () => filled(new Group(), (group) => group.add(part())),
      () => filled(new Stack(), (stack) => (stack[one([0, 3, "name"])] = part())),
      () => kept(new Failure(part(), part())),
      () => filled(Object.create(null), (object) => put(object, one(TEXTS), part())),
      () => filled([], (list) => (list[one([0, 3, "name"])] = part())),
      () => filled(new Shape(part()), (shape) => (below(3) ? (shape[one(["note", "tags", "stray"])] = part()) : delete shape.tags)),
      () => filled(new Circle({ outer: part(), inner: part() }), (circle) => (circle.note = part())),
      () => filled(new Job(part()), (job) => (job[one(["at", "seen", "part", "next"])] = one([part, () => [new Set([part()])], () => ({ bytes: part() })])())),
    ];
    return containers[below(isPlain ? 2 : containers.length)]();
  };
}

/** All that can be seen of a value, with a number for each object, so that a sharing shows. */
function described(root) {
  const numbers = new Map();
  const short = (value) => {
    if (typeof value === "function") return value === strategy || value === Job ? value.name : "function";
    if (typeof value === "symbol") return `${value === MARK} ${Symbol.keyFor(value)}`;
    if (typeof value !== "object" || value === null) return `${typeof value} ${Object.is(value, -0) ? "-0" : JSON.stringify(String(value))}`;
    if (!numbers.has(value)) numbers.set(value, numbers.size);
    return `@${numbers.get(value)}`;
  };
  const lines = [short(root)];
  for (const object of numbers.keys()) {
    const keys = Object.keys(object);
    // The fields of a machine, and those that are arrow functions, come back in the order of the constructor.
    if (object === root || object instanceof Shape) keys.sort();
    const parts = keys.flatMap((key) => [key, object[key]]);
    parts.push(Object.getPrototypeOf(object)?.constructor.name, Object.isFrozen(object), Object.isSealed(object));
    parts.push(Object.isExtensible(object), object === Colour.RED, object === Colour.BLUE);
    if (Array.isArray(object)) parts.push(object.length);
    if (object instanceof Map || object instanceof Set) parts.push(...[...object.entries()].flat());
    if (object instanceof Date) parts.push(object.getTime());
    if (object instanceof RegExp) parts.push(String(object), object.lastIndex);
    if (object instanceof Error) parts.push(object.message, object.stack, object.cause);
    if (object instanceof ArrayBuffer || object instanceof DataView) parts.push(...new Uint8Array(object.buffer ?? object));
    if (object instanceof Shape) parts.push(object.tell(), object.inner);
    if (object instanceof Sealed) parts.push(object.open());
    lines.push(parts.map(short).join());
  }
  return lines.join("\n");
}

/** Gives each field of a machine a random value, or leaves it, or deletes it. */
function scramble(machine, seed) {
  const value = values(seed, machine);
  const isPlain = seed % 4 === 0;
  for (const name of Object.keys(machine)) {
    const first = machine[name];
    const way = String(JSON.stringify(value(0, true))).length % 3;
    if (way === 0 && !isPlain && seed % 5 === 0) delete machine[name];
    else if (way > 0 && first instanceof Map) for (const key of ["b", "10", value(0, true), "9"]) first.set(seed % 2 ? key : String(key), value(3, isPlain));
    else if (way > 0 && first instanceof Set) first.add(value(3, isPlain)).add(value(3, isPlain));
    else machine[name] = value(4, isPlain);
  }
}

export { Job, Shape, described, hook, scramble };
