// The timers of a machine, in the order in which a node fires them.

import { timerKey } from "./timer_keys.js";

/** @import { Method } from "../methods.js" */

/**
 * @typedef {object} Firing
 * @property {bigint} due In nanoseconds.
 * @property {number} chained The length of the chain of immediately due timers that led to this timer.
 * @property {string} [blockedBy] The link whose full queue has made the timer dormant.
 */

/**
 * @typedef {Firing & { command: string, ready: bigint, dormant: boolean }} Pending A timer, which fires at the
 *   time `ready`.
 */

/** The maximum chain of immediately due timers. The next is delayed by a second, as time would pass on a node. */
const MAX_CHAINED = 100;

const SECOND = 1_000_000_000n;

/** @type {(a: Pending, b: Pending) => number} */
const byTime = (a, b) => Number(a.ready - b.ready || a.due - b.due);

export class Timers {
  /** @type {Set<Pending>} The timers, in the order in which they were added. */
  #timers = new Set();
  /** @type {WeakMap<Pending, string>} */
  #keys = new WeakMap();

  /** @param {string} command @param {bigint} due @param {bigint} now @param {Firing} [by] */
  add(command, due, now, by) {
    const chained = by && due <= now ? by.chained + 1 : 0;
    const ready = chained === MAX_CHAINED ? now + SECOND : due > now ? due : now;
    // A due time of 0 is reserved for calls that do not come from a timer.
    this.#timers.add({ command, ready, due: due || 1n, chained: chained % MAX_CHAINED, dormant: false });
  }

  /**
   * Returns the timers that make this call, even if their arguments are written differently.
   * @param {string} command
   * @param {Method} [method]
   */
  equalTo(command, method) {
    if (!method?.params || !/"(date-time|x-set|default)"/.test(JSON.stringify(method.params))) {
      return [...this.#timers].filter((timer) => timer.command === command);
    }
    const key = timerKey(method, partsOf(command)[1]);
    return [...this.#timers].filter((timer) => {
      const [name, json] = partsOf(timer.command);
      if (name !== method.name) return false;
      if (!this.#keys.has(timer)) this.#keys.set(timer, timerKey(method, json));
      return this.#keys.get(timer) === key;
    });
  }

  /** @param {string} command @param {Method} [method] */
  cancelEqual(command, method) {
    for (const timer of this.equalTo(command, method)) this.#timers.delete(timer);
  }

  /** @param {string} method */
  cancelMethod(method) {
    for (const timer of this.#timers) if (partsOf(timer.command)[0] === method) this.#timers.delete(timer);
  }

  /** @param {(command: string) => boolean} matches */
  hasPending(matches) {
    return [...this.#timers].some((timer) => !timer.dormant && matches(timer.command));
  }

  /** Returns a copy in which the dormant timers are due again, in their original order. */
  revived() {
    const copy = new Timers();
    for (const timer of this.#timers) copy.#timers.add({ ...timer, dormant: false });
    return copy;
  }

  /** Removes and returns the earliest timer that fires at or before `until`. @param {bigint} until */
  pop(until) {
    let first;
    for (const timer of this.#timers) {
      if (!timer.dormant && timer.ready <= until && (!first || byTime(timer, first) < 0)) first = timer;
    }
    if (first) this.#timers.delete(first);
    return first;
  }

  /** @param {Pending} timer @param {string} [blockedBy] */
  keepDormant(timer, blockedBy) {
    this.#timers.add({ ...timer, dormant: true, blockedBy });
  }

  /** @param {string} link */
  unblock(link) {
    for (const timer of this.#timers) if (timer.blockedBy === link) timer.dormant = false;
  }

  all() {
    return [...this.#timers].sort(byTime);
  }
}

/** @param {string} command The text of a timer or a message, to split into method and arguments. */
export function partsOf(command) {
  const space = command.indexOf(" ");
  return space < 0 ? [command, "{}"] : [command.slice(0, space), command.slice(space + 1)];
}
