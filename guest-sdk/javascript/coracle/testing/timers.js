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
  /** @type {Map<string, Pending>} The timers by command, in the order in which they were set. */
  #byCommand = new Map();
  /** @type {WeakMap<Pending, string>} */
  #keys = new WeakMap();

  /** @param {string} command @param {bigint} due @param {bigint} now @param {Firing} [by] */
  set(command, due, now, by) {
    const chained = by && due <= now ? by.chained + 1 : 0;
    const ready = chained === MAX_CHAINED ? now + SECOND : due > now ? due : now;
    this.cancel(command);
    // A due time of 0 is reserved for calls that do not come from a timer.
    this.#byCommand.set(command, { command, ready, due: due || 1n, chained: chained % MAX_CHAINED, dormant: false });
  }

  /** @param {string} command */
  cancel(command) {
    this.#byCommand.delete(command);
  }

  /**
   * Cancels the timer, and those whose arguments are equal but written differently.
   * @param {string} command
   * @param {Method | undefined} method
   */
  cancelEqual(command, method) {
    this.cancel(command);
    if (!method?.params || !/"(date-time|x-set)"/.test(JSON.stringify(method.params))) return;
    const key = timerKey(method, partsOf(command)[1]);
    for (const timer of this.#byCommand.values()) {
      const [name, json] = partsOf(timer.command);
      if (name !== method.name) continue;
      if (!this.#keys.has(timer)) this.#keys.set(timer, timerKey(method, json));
      if (this.#keys.get(timer) === key) this.cancel(timer.command);
    }
  }

  /** @param {string} method */
  cancelMethod(method) {
    for (const command of this.#byCommand.keys()) if (partsOf(command)[0] === method) this.cancel(command);
  }

  /** @param {(command: string) => boolean} matches */
  hasPending(matches) {
    return [...this.#byCommand.values()].some((timer) => !timer.dormant && matches(timer.command));
  }

  /** Returns a copy in which the dormant timers are due again, in their original order. */
  revived() {
    const copy = new Timers();
    for (const [command, timer] of this.#byCommand) copy.#byCommand.set(command, { ...timer, dormant: false });
    return copy;
  }

  /** Removes and returns the earliest timer that fires at or before `until`. @param {bigint} until */
  pop(until) {
    let first;
    for (const timer of this.#byCommand.values()) {
      if (!timer.dormant && timer.ready <= until && (!first || byTime(timer, first) < 0)) first = timer;
    }
    if (first) this.cancel(first.command);
    return first;
  }

  /** @param {Pending} timer @param {string} [blockedBy] */
  keepDormant(timer, blockedBy) {
    this.#byCommand.set(timer.command, { ...timer, dormant: true, blockedBy });
  }

  /** @param {string} link */
  unblock(link) {
    for (const timer of this.#byCommand.values()) if (timer.blockedBy === link) timer.dormant = false;
  }

  all() {
    return [...this.#byCommand.values()].sort(byTime);
  }
}

/** @param {string} command The text of a timer or a message, to split into method and arguments. */
export function partsOf(command) {
  const space = command.indexOf(" ");
  return space < 0 ? [command, "{}"] : [command.slice(0, space), command.slice(space + 1)];
}
