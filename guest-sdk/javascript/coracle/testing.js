// Unit tests without WebAssembly: a `Harness` runs a machine in Node.js, as a node would. testing.d.ts describes it.

import { Misfit, parseExact } from "./bare.js";
import { Root } from "./classes.js";
import { Refusal, Wait } from "./endings.js";
import { wireName } from "./methods.js";
import { Tables } from "./tables/tables.js";
import { startTables } from "./testing/catalog.js";
import { OtherSdkError, checkOwnError, checkOwnTables } from "./testing/copies.js";
import { definitionOf, withPrintedSources } from "./testing/definition.js";
import { effectsOf, hosted } from "./testing/host.js";
import { QueueFull, ends, isAnswer } from "./testing/network.js";
import { revealPrivateFields } from "./testing/privates.js";
import { MemoryStore } from "./testing/store.js";
import { inTurn } from "./testing/turns.js";
import { Timers, partsOf } from "./testing/timers.js";
import { checkpoint } from "./testing/undo.js";
import { checkUpgrade, transferState } from "./testing/upgrade.js";

/** @import { Callable } from "./testing/definition.js" */
/** @import { MachineClass } from "./kind.js" */
/** @import { Steps } from "./testing/turns.js" */
/** @import { Firing, Pending } from "./testing/timers.js" */
/** @import { Outbox, Told } from "./testing/network.js" */

export { Network, answer, respond, sent, setQueueFull } from "./testing/network.js";

/** The default start time in milliseconds, which is the same as in `coracle test`. */
const DEFAULT_START_TIME = 1_700_000_000_000;

const MILLISECOND = 1_000_000n;

/** The timers that a cluster of one node sets for a machine that starts. */
const START_CALLS = ["on_start", 'on_members {"index":0,"learners":[],"voters":[1],"witnesses":[]}'];

export class BadCall extends Error {
  name = "BadCall";
}

export class Trap extends Error {
  name = "Trap";
}

export class Harness {
  /** @type {string | undefined} */
  caller = "test";
  /** @type {object} */
  state = {};

  #definition;
  #root;
  /** @type {MemoryStore} */
  #store;
  /** @type {Tables} */
  #tables;
  /** @type {Map<string, string>} */
  #config;
  /** @type {bigint} */
  #time;
  #index = 0;
  /** @type {bigint | undefined} The time of the last call, if that was a command. */
  #batchTime;
  #timers = new Timers();
  /** @type {{ topic: string, data: unknown }[]} */
  #events = [];
  /** @type {Outbox} */
  #outbox = { queue: [], count: 0, fullLinks: new Set() };
  /** @type {unknown} The first timer failure that `advance` has not thrown yet. */
  #timerFailure;

  /**
   * @param {MachineClass & (new () => object)} Machine
   * @param {{ config?: Record<string, string>, now?: Date | number, from?: Harness }} [options]
   */
  constructor(
    Machine,
    { from, config = from ? Object.fromEntries(from.#config) : {}, now = from?.now ?? DEFAULT_START_TIME } = {},
  ) {
    if (!(Number(now) >= 1 && Number(now) < Infinity)) {
      throw new RangeError(`a machine cannot start at ${now}: expected a time after 1970`);
    }
    this.#definition = definitionOf(Machine);
    this.#config = new Map(Object.entries(config).map(([name, value]) => [name, String(value)]));
    this.#time = BigInt(Math.floor(Number(now))) * MILLISECOND;
    // Keep the exact time across an upgrade. A Date lacks nanoseconds, so using it could move the clock backwards.
    if (from && Number(now) === Number(from.now)) this.#time = from.#time;
    this.#store = from ? from.#store.copy() : new MemoryStore();
    this.#tables = new Tables(this.#store);
    const leave = this.#enter(undefined, undefined, false);
    try {
      this.state = new Machine();
      checkOwnTables(this.state);
      revealPrivateFields(this.state, this.#definition.classes.layout(Machine));
      this.#root = new Root(this.state, this.#definition.classes);
      const restore = from && (() => this.#takeOver(from));
      if (this.#definition.hasMethods) {
        withPrintedSources(() => startTables(this.#tables, this.#store, this.#root, restore));
      } else if (restore) withPrintedSources(restore);
    } finally {
      leave();
    }
    for (const [name, { kind }] of this.#definition.callables) {
      if (name in this || name === "then") continue;
      const value = (/** @type {unknown} */ args) => (kind === "timer" ? this.fire(name, args) : this.call(name, args));
      Object.defineProperty(this, name, { value });
    }
    const startCalls = START_CALLS.filter((command) => this.#definition.method(partsOf(command)[0]));
    // After an upgrade, a node queues these behind the timers that are due or were dormant.
    for (const command of from ? startCalls : []) {
      this.#timers.cancelEqual(command);
      this.#timers.add(command, this.#time, this.#time);
    }
    ends.set(this, {
      outbox: this.#outbox,
      unblock: (link) => this.#timers.unblock(link),
      hasMethods: this.#definition.hasMethods,
      toJson: this.#definition.toJson,
      receive: (command, caller) => this.#receive(command, caller),
      ring: (command) => this.#answer(command),
    });
    inTurn(from ? this.#fireThrough((command) => startCalls.includes(command)) : this.#runTimersNow(...startCalls));
  }

  /** Restores a snapshot of another machine, as an upgrade does. @param {Harness} from */
  #takeOver(from) {
    this.#outbox = { ...from.#outbox, queue: [...from.#outbox.queue], fullLinks: new Set(from.#outbox.fullLinks) };
    this.#timers = from.#timers.revived();
    for (const [name] of START_CALLS.map(partsOf)) {
      if (!this.#definition.method(name)) this.#timers.cancelMethod(name);
    }
    checkUpgrade(this.#definition, this.#outbox, this.#timers, this.#store);
    this.#index = from.#index;
    transferState(from.#root, this.#root);
  }

  /** @param {string} method @param {unknown} [args] */
  call(method, args) {
    const callable = this.#find(method, "command or query", ["command", "query"]);
    return inTurn(this.#run(callable, callable.spell(args), this.caller));
  }

  /** @param {string} method @param {unknown} [args] */
  fire(method, args) {
    // Tests for release 0.3.0 may fire this timer to fill indexes, which are now always complete.
    if (method === "coracle_fill_indexes") return undefined;
    const callable = this.#find(method, "method for timers", ["command", "timer"]);
    return inTurn(this.#run(callable, callable.spell(args), undefined, { due: this.#time, chained: 0 }));
  }

  /** @param {number} seconds */
  advance(seconds) {
    if (!Number.isFinite(seconds) || seconds < 0) {
      throw new RangeError(`time cannot advance by ${seconds}: expected 0 or more seconds`);
    }
    return inTurn(
      this.#advance(BigInt(Math.floor(seconds)) * 1_000_000_000n + BigInt(Math.round((seconds % 1) * 1e9))),
    );
  }

  takeEvents() {
    return this.#events.splice(0);
  }

  get timers() {
    return this.#timers.all().map(({ command, due, dormant }) => {
      const [method, json] = partsOf(command);
      return { method, arguments: parseExact(json), due: new Date(Number(due / MILLISECOND)), dormant };
    });
  }

  get now() {
    return new Date(Number(this.#time / MILLISECOND));
  }

  /** @type {(name: string, what: string, kinds: string[]) => Callable} */
  #find(name, what, kinds) {
    const reached = [...this.#definition.callables.values()].filter(({ kind }) => kinds.includes(kind));
    const found = reached.find((callable) => callable.name === wireName(name));
    if (found) return found;
    const names = reached.map((callable) => callable.name).join(", ") || "none";
    throw new BadCall(`there is no ${what} ${JSON.stringify(name)}; there are ${names}`);
  }

  /** @param {string[]} commands @returns {Steps<void>} */
  *#runTimersNow(...commands) {
    const timer = { ready: this.#time, due: this.#time, chained: 0, dormant: false };
    for (const command of commands) yield* this.#runTimer({ ...timer, command });
  }

  /** @param {string} command @returns {Steps<void>} */
  *#answer(command) {
    // First deliver older answers whose callbacks failed and were rescheduled by an upgrade.
    yield* this.#fireThrough(isAnswer);
    yield* this.#runTimersNow(command);
  }

  /** @param {bigint} delay @returns {Steps<void>} */
  *#advance(delay) {
    const end = this.#time + delay;
    for (let timer = this.#timers.pop(end); timer; timer = this.#timers.pop(end)) {
      if (timer.ready > this.#time) this.#time = timer.ready;
      yield* this.#fireTimer(timer);
    }
    this.#time = end;
    const bug = this.#timerFailure;
    this.#timerFailure = undefined;
    if (bug) throw bug;
  }

  /**
   * Fires the due timers in order, up to the last whose command matches.
   * @param {(command: string) => boolean} matches
   * @returns {Steps<void>}
   */
  *#fireThrough(matches) {
    while (this.#timers.hasPending(matches)) {
      const timer = this.#timers.pop(this.#time);
      if (!timer) return;
      yield* this.#fireTimer(timer);
    }
  }

  /** @param {Pending} timer @returns {Steps<void>} */
  *#fireTimer(timer) {
    try {
      yield* this.#runTimer(timer);
    } catch (error) {
      if (error instanceof OtherSdkError) throw error;
      if (!(error instanceof Refusal || error instanceof Wait)) this.#timerFailure ??= error;
    }
  }

  /** @param {Pending} timer @returns {Steps<void>} */
  *#runTimer(timer) {
    const [name, json] = partsOf(timer.command);
    try {
      yield* this.#run(this.#find(name, "method for timers", ["command", "timer"]), json, undefined, timer);
    } catch (error) {
      if (isAnswer(timer.command) || !(error instanceof Refusal || error instanceof Wait)) {
        this.#timers.keepDormant(timer);
      }
      if (error instanceof QueueFull) this.#timers.keepDormant(timer, error.link);
      throw error;
    }
  }

  /** @param {string} command The text of the message. @param {string} caller @returns {Steps<Told>} */
  *#receive(command, caller) {
    const [name, json] = partsOf(command);
    try {
      return { result: yield* this.#run(this.#find(name, "command", ["command"]), json, caller) };
    } catch (error) {
      if (error instanceof Wait) return { outcome: "refused", reason: `not yet: ${error.topic}` };
      if (error instanceof Refusal) return { outcome: "refused", reason: error.message };
      if (error instanceof BadCall) return { outcome: "refused", reason: `bad call: ${error.message}` };
      if (!(error instanceof Trap)) throw error;
      // A node logs the details of a bug, and does not tell the sender.
      console.error(`a message from ${caller} has failed:`, error);
      return { outcome: "failed", reason: "the receiver's method has failed: trap" };
    }
  }

  /**
   * Runs a method, and undoes its changes where a node would. A query is always undone, as a node runs it on a copy.
   * @param {Callable} callable
   * @param {string | Uint8Array} given
   * @param {string | undefined} caller
   * @param {Firing} [timer]
   * @returns {Steps}
   */
  *#run({ name, kind, read, code, answer }, given, caller, timer) {
    const hasEffects = kind !== "query" && this.#definition.hasMethods;
    // Consecutive commands share an index, as in a batch, so that a test fails if a machine takes it for an id.
    if (kind !== "query" && (timer || this.#batchTime !== this.#time)) this.#index++;
    this.#batchTime = kind === "query" || timer ? undefined : this.#time;
    const undos = [checkpoint(this.state), this.#store.checkpoint()];
    const leave = this.#enter(caller, timer, hasEffects);
    let isKept = false;
    this.#tables.begin(kind !== "query");
    try {
      const result = answer(yield code.call(this.state, read(given)));
      this.#tables.commit();
      const effects = [...effectsOf()];
      for (const effect of effects) if ("topic" in effect) this.#definition.checkEvent?.(effect.topic, effect.json);
      for (const effect of effects) {
        if ("send" in effect && this.#outbox.fullLinks.has(effect.send.link)) throw new QueueFull(effect.send.link);
      }
      /** @param {string} command */
      const methodOf = (command) => this.#definition.method(partsOf(command)[0]);
      // A node repeats these methods after every upgrade, so they add no timer if an equal timer already exists.
      const existing = new Set(name === "on_start" || name === "on_members" ? this.#timers.all() : []);
      /** @param {string} command */
      const exists = (command) =>
        existing.size > 0 && this.#timers.equalTo(command, methodOf(command)).some((each) => existing.has(each));
      for (const effect of effects) {
        if ("topic" in effect) this.#events.push({ topic: effect.topic, data: parseExact(effect.json) });
        else if ("send" in effect) this.#outbox.queue.push({ ...effect.send, number: ++this.#outbox.count });
        else if (effect.due === undefined) this.#timers.cancelEqual(effect.command, methodOf(effect.command));
        else if (!exists(effect.command)) this.#timers.add(effect.command, effect.due, this.#time, timer);
      }
      isKept = true;
      return result;
    } catch (error) {
      checkOwnError(error);
      if (error instanceof Misfit) throw new BadCall(`${name}: ${error.reason}`);
      if (error instanceof Wait && this.#definition.hasMethods) error.message = `not yet: waiting for ${error.topic}`;
      else if (!(error instanceof Refusal)) throw new Trap(`${name} has a bug: ${error}`, { cause: error });
      // Refusals are created without a stack trace, but a test needs one to locate a failure.
      Error.captureStackTrace(error);
      throw error;
    } finally {
      leave();
      this.#tables.end(isKept && kind !== "query");
      if (!isKept || kind === "query") undos.forEach((undo) => undo());
    }
  }

  /** @type {(caller: string | undefined, timer: Firing | undefined, hasEffects: boolean) => () => void} */
  #enter(caller, timer, hasEffects) {
    const call = {
      time: this.#time,
      index: this.#index,
      due: timer?.due ?? 0n,
      caller,
      config: this.#config,
      hasEffects,
    };
    return hosted(this.#definition, call);
  }
}
