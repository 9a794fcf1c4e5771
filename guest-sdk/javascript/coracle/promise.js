// A Promise implementation that settles before a call returns. Nothing runs the engine's own job queue, so the build
// compiles `async` functions to use these promises.

/** @type {(() => void)[]} */
let queue = [];

/**
 * The engine's scheduler, which works only while the component is being built.
 * @type {((work: () => void) => void) | undefined}
 */
let engine = globalThis.queueMicrotask;

/** True once any promise or microtask has been created. */
export let isAsync = false;

/** @param {() => void} work */
export function enqueue(work) {
  isAsync = true;
  if (queue.push(work) === 1) engine?.(drain);
}

/** Stops using the engine's scheduler. Afterwards, only `drain` runs microtasks. */
export function takeOver() {
  engine = undefined;
}

/** Runs all queued microtasks, including those that they enqueue. */
export function drain() {
  while (queue.length > 0) {
    const works = queue;
    queue = [];
    for (const work of works) work();
  }
}

const PENDING = 0;
const FULFILLED = 1;
const REJECTED = 2;

/** @typedef {(value?: any) => any} Callback */

/** @type {Set<Eventual>} The rejected promises that have no handler. */
const unhandled = new Set();

export class Eventual {
  #state = PENDING;
  /** @type {any} */
  #value;
  /** @type {(() => void)[] | undefined} */
  #waiting;

  /** @param {(resolve: Callback, reject: Callback) => void} [executor] */
  constructor(executor) {
    isAsync = true;
    if (executor) this.#follow(executor);
  }

  /** @param {(resolve: Callback, reject: Callback) => void} executor */
  #follow(executor) {
    let isDone = false;
    /** @type {Callback} */
    const reject = (error) => void (isDone || ((isDone = true), this.#settle(REJECTED, error)));
    try {
      executor((value) => void (isDone || ((isDone = true), this.#resolve(value))), reject);
    } catch (error) {
      reject(error);
    }
  }

  /** @param {any} value */
  #resolve(value) {
    if (value === this) return this.#settle(REJECTED, new TypeError("a promise cannot wait for itself"));
    const then = Object(value) === value ? value.then : undefined;
    if (typeof then !== "function") return this.#settle(FULFILLED, value);
    enqueue(() => this.#follow((resolve, reject) => then.call(value, resolve, reject)));
  }

  /** @param {number} state @param {unknown} value */
  #settle(state, value) {
    this.#state = state;
    this.#value = value;
    if (this.#waiting) this.#waiting.forEach(enqueue);
    else if (state === REJECTED) unhandled.add(this);
    this.#waiting = undefined;
  }

  /** @param {Callback | null} [fulfilled] @param {Callback | null} [rejected] */
  then(fulfilled, rejected) {
    const next = new Eventual();
    const react = () => {
      const callback = this.#state === FULFILLED ? fulfilled : rejected;
      if (typeof callback !== "function") return next.#settle(this.#state, this.#value);
      try {
        next.#resolve(callback(this.#value));
      } catch (error) {
        next.#settle(REJECTED, error);
      }
    };
    unhandled.delete(this);
    if (this.#state === PENDING) (this.#waiting ??= []).push(react);
    else enqueue(react);
    return next;
  }

  /** @param {Callback} rejected */
  catch(rejected) {
    return this.then(null, rejected);
  }

  /** @param {Callback} last */
  finally(last) {
    /** @type {(outcome: () => unknown) => Eventual} */
    const after = (outcome) => Eventual.resolve(last?.()).then(outcome);
    return this.then(
      (value) => after(() => value),
      (error) => after(() => Eventual.reject(error)),
    );
  }

  get [Symbol.toStringTag]() {
    return "Promise";
  }

  /** @type {(value?: unknown) => Eventual} */
  static resolve = (value) => (value instanceof Eventual ? value : new Eventual((resolve) => resolve(value)));

  /** @type {(error: unknown) => Eventual} */
  static reject = (error) => new Eventual((_, reject) => reject(error));

  // The engine's static methods work with any promise constructor.
  static {
    for (const name of ["all", "allSettled", "any", "race", "try", "withResolvers"]) {
      Reflect.set(this, name, Reflect.get(Promise, name));
    }
  }

  /**
   * Runs an `async` function that was compiled to a generator. esbuild's helper would leak a cycle per call.
   * @param {unknown} self
   * @param {unknown[] | null} given
   * @param {(...given: any[]) => Generator} body
   */
  static run(self, given, body) {
    const result = new Eventual();
    try {
      result.#step(body.apply(self, given ?? []), "next", undefined);
    } catch (error) {
      result.#settle(REJECTED, error);
    }
    return result;
  }

  /** @param {Generator} generator @param {"next" | "throw"} how @param {unknown} given */
  #step(generator, how, given) {
    try {
      const { done, value } = generator[how](given);
      if (done) return this.#resolve(value);
      Eventual.resolve(value).then(
        (value) => this.#step(generator, "next", value),
        (error) => this.#step(generator, "throw", error),
      );
    } catch (error) {
      this.#settle(REJECTED, error);
    }
  }

  /**
   * Runs all microtasks and returns a call's final value. Throws its rejection, or any unhandled rejection.
   * @param {unknown} outcome
   */
  static settled(outcome) {
    drain();
    const promise = outcome instanceof Eventual ? outcome : undefined;
    const [rejected] = promise && promise.#state === REJECTED ? [promise] : unhandled;
    unhandled.clear();
    if (rejected) throw rejected.#value;
    if (promise && promise.#state === PENDING) {
      throw new TypeError("a machine cannot wait for something outside of the call");
    }
    return promise ? promise.#value : outcome;
  }
}

/** @type {(outcome: unknown) => any} Calls `Eventual.settled`, unless there is no asynchronous work. */
export const settled = (outcome) =>
  queue.length > 0 || unhandled.size > 0 || outcome instanceof Eventual ? Eventual.settled(outcome) : outcome;
