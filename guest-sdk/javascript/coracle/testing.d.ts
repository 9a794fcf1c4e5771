// Unit tests without WebAssembly: a `Harness` runs a machine in Node.js, as a node would.
//
//   const queue = new Harness(Queue);
//   queue.push({ job: "paint" });
//   queue.take({ seconds: 10 });
//   queue.advance(10);
//   expect(queue.stats().ready).toBe(1);

/** Thrown if the method does not exist or the arguments are invalid. The method has not run. */
export class BadCall extends Error {}

/** Thrown if the machine fails with an unexpected error, which is in `cause`. The call is undone. */
export class Trap extends Error {}

export interface Options {
  /** The settings, as from `coracle fsm create --config`. */
  config?: Record<string, string>;
  /** The machine's initial time: a Date, or milliseconds as returned by `Date.now()`. */
  now?: Date | number;
  /**
   * Simulates an upgrade from another harness. The new harness copies its state, tables, timers, messages, settings and
   * time, or throws if they are incompatible. Classes in the state must be named in `fieldTypes` or `stateClasses`.
   *
   * Dormant timers and answers fire again: before `onStart` and `onMembers` if the machine has either, and otherwise in
   * `advance`. If one of these calls traps, the next `advance` throws the error.
   */
  from?: Controls<object>;
}

export interface Event {
  topic: string;
  /** The event's data, as parsed JSON. */
  data: unknown;
}

export interface Timer {
  method: string;
  /** The method's arguments, as parsed JSON. */
  arguments: Record<string, unknown>;
  due: Date;
  /** True if the timer is suspended until an upgrade, because its method trapped or rejected an answer. */
  dormant: boolean;
}

/**
 * The methods and properties that every harness has. A call can throw `Refusal`, `Wait`, `BadCall` or `Trap`, and
 * returns a promise if it runs an `async` method.
 */
export interface Controls<Machine> {
  /** The name of the access token that the machine sees as the caller. */
  caller: string | undefined;
  /** The machine instance, for inspection. */
  readonly state: Machine;
  /** The timers that are set, in the order in which they fire. */
  readonly timers: Timer[];
  /** The machine's time. */
  readonly now: Date;
  /** Calls a command or query as a client does. */
  call<Result = unknown>(method: string, args?: unknown): Result;
  /** Calls a method as if a timer had fired now. Existing timers remain set. */
  fire(method: string, args?: object): void | Promise<void>;
  /** Advances the clock and fires each timer at its due time. If timers trap, throws the first `Trap` at the end. */
  advance(seconds: number): void | Promise<void>;
  /** Returns the events emitted since the previous `takeEvents` call, in order. */
  takeEvents(): Event[];
}

/** The type of a result after a round trip through JSON. */
export type Sent<T> =
  T extends Promise<infer Value> ? Promise<Sent<Value>>
  : T extends undefined | void ? null
  : T extends bigint ? bigint | number
  : T extends Uint8Array ? string | Uint8Array
  : T extends { toJSON(): infer Json } ? Json
  : T extends Map<unknown, infer Item> ? Record<string, Sent<Item>>
  : T extends Set<infer Item> ? Sent<Item>[]
  : T extends object ? { [Key in keyof T]: Sent<T[Key]> }
  : T;

/** The machine's methods combined with `Controls`. If a name occurs in both, `Controls` takes precedence. */
export type Harness<Machine> = Controls<Machine> & {
  [Name in Exclude<keyof Machine, keyof Controls<Machine>>
    as Machine[Name] extends (args: never) => unknown ? Name : never]:
    Machine[Name] extends (args: never) => infer Result ? (args?: unknown) => Sent<Result> : never;
};

/**
 * Creates a machine with its own settings, clock, timers and events, and runs its `onStart` and `onMembers`. Time
 * passes only in `advance`.
 */
export const Harness: new <Machine extends object>(machine: new () => Machine, options?: Options) => Harness<Machine>;

export interface Message {
  link: string;
  method: string;
  /** Plain JSON. */
  arguments: Record<string, unknown>;
}

/** Returns the unanswered messages, oldest first. */
export function sent(harness: Controls<object>): Message[];

/**
 * Marks a link's queue as full or not full. While the queue is full, a call that sends on the link is undone and throws
 * `Wait`, and a timer that sends on the link becomes dormant.
 */
export function setQueueFull(harness: Controls<object>, link: string, full?: boolean): void;

/**
 * Answers the oldest message on a link. If the callback throws, the error is rethrown and the answer is kept as a
 * dormant timer.
 */
export function answer(
  harness: Controls<object>,
  link: string,
  outcome?: "ok" | "refused" | "failed" | "unknown",
  details?: { result?: unknown; reason?: string },
): void | Promise<void>;

/** Answers the oldest message on a link with a webhook server's final response. Throws as `answer` does. */
export function respond(harness: Controls<object>, link: string, status: number, body?: string): void | Promise<void>;

/** A set of harnesses that can exchange messages, keyed by fsm name. Each has its own clock and queues. */
export class Network<Name extends string = string> {
  constructor(machines: Record<Name, Controls<object>>);
  /** Connects the sender's named link to the receiver. */
  link(sender: Name, link: string, receiver: Name): void;
  /**
   * Delivers messages and answers until the linked queues are empty, and returns the number of messages. Throws if a
   * callback throws, or if there are more than `limit` messages (10,000 by default). A message that waits for a full
   * queue stays queued.
   */
  deliver(limit?: number): number | Promise<number>;
}
