// Unit tests without WebAssembly: a `Harness` runs a machine in Node.js, as a node would.
//
//   const queue = new Harness(Queue);
//   queue.push({ job: "paint" });
//   queue.take({ seconds: 10 });
//   queue.advance(10);
//   expect(queue.stats().ready).toBe(1);

/** There is no such method, or the arguments do not fit it. The method has not run. */
export class BadCall extends Error {}

/** The machine has a bug, which is the `cause` of this. The call is undone. */
export class Trap extends Error {}

export interface Options {
  /** The settings, as from `coracle fsm create --config`. */
  config?: Record<string, string>;
  /** When the machine begins: a Date, or milliseconds as from `Date.now()`. */
  now?: Date | number;
  /**
   * Upgrades: takes over a copy of this one's state, tables, timers, messages, settings and time, or throws why it
   * cannot. Classes in the state must be named in `fieldTypes` or `stateClasses`.
   *
   * Dormant timers and answers fire again: before `onStart` and `onMembers` if the machine has either, and otherwise in
   * `advance`. The next `advance` throws a bug in any of these.
   */
  from?: Controls<object>;
}

export interface Event {
  topic: string;
  /** Plain JSON. */
  data: unknown;
}

export interface Timer {
  method: string;
  /** Plain JSON. */
  arguments: Record<string, unknown>;
  due: Date;
  /** A dormant timer waits for an upgrade, because its method has had a bug or has not taken an answer. */
  dormant: boolean;
}

/** A call throws `Refusal`, `Wait`, `BadCall` or `Trap`. If it reaches an `async` method, it returns a promise. */
export interface Controls<Machine> {
  /** The name of the access token with which calls come. */
  caller: string | undefined;
  /** The machine itself, to look at. */
  readonly state: Machine;
  /** The timers that are set, in the order in which they fire. */
  readonly timers: Timer[];
  /** The machine's time. */
  readonly now: Date;
  /** Calls a command or query as a client does. */
  call<Result = unknown>(method: string, args?: unknown): Result;
  /** Calls a method as a timer would that is due now. The timers that are set stay. */
  fire(method: string, args?: object): void | Promise<void>;
  /** Lets so many seconds pass, and fires each timer at its time. Throws the first `Trap` at the end. */
  advance(seconds: number): void | Promise<void>;
  /** The events since this was last asked, in their order. */
  takeEvents(): Event[];
}

/** A result as it arrives through JSON. */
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

/** The machine's methods, and the controls, which win where both have a name. */
export type Harness<Machine> = Controls<Machine> & {
  [Name in Exclude<keyof Machine, keyof Controls<Machine>> as Machine[Name] extends (args: never) => unknown ? Name : never]:
    Machine[Name] extends (args: never) => infer Result ? (args?: unknown) => Sent<Result> : never;
};

/** A new machine with its settings, clock, timers and events. Its `onStart` and `onMembers` have run. Time passes only in `advance`. */
export const Harness: new <Machine extends object>(machine: new () => Machine, options?: Options) => Harness<Machine>;

export interface Message {
  link: string;
  method: string;
  /** Plain JSON. */
  arguments: Record<string, unknown>;
}

/** The messages that have no answer yet, the oldest first. */
export function sent(harness: Controls<object>): Message[];

/** While a queue is full, a call that sends on its link is undone and throws `Wait`, and a timer is dormant. */
export function setQueueFull(harness: Controls<object>, link: string, full?: boolean): void;

/** Answers the oldest message on a link. Throws what the callback throws, and the answer then stays as a dormant timer. */
export function answer(
  harness: Controls<object>,
  link: string,
  outcome?: "ok" | "refused" | "failed" | "unknown",
  told?: { result?: unknown; reason?: string },
): void | Promise<void>;

/** Answers the oldest message on a link with the last response of a hook's server. Throws as `answer` does. */
export function respond(harness: Controls<object>, link: string, status: number, body?: string): void | Promise<void>;

/** Harnesses by the names of their fsms. Each keeps its own clock and its own queues. */
export class Network<Name extends string = string> {
  constructor(machines: Record<Name, Controls<object>>);
  /** Leads the sender's link of this name to the receiver. */
  link(sender: Name, link: string, receiver: Name): void;
  /** Carries messages and answers until its links are quiet, and counts the messages. Throws as `answer` does, or beyond the limit (10,000). */
  deliver(limit?: number): number | Promise<number>;
}
