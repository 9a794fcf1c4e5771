// The client, and the calls of an fsm's methods.

import { Cluster, duration, fsmPath, sleep, text } from "./cluster.js";
import { findSettings, type Options } from "./context.js";
import { BadCall, CoracleError, NotYet } from "./errors.js";
import { Lane } from "./lane.js";
import { Watch, type WatchOptions } from "./watch.js";

/** Milliseconds for which one node is asked to wake a waiter. */
const WAIT_SLICE = 20_000;
/** Milliseconds before a command is tried again because no node could wait for it. */
const BLIND_PAUSE = 250;

export type Consistency = "linearizable" | "leader" | "lease" | "stale";

export interface CommandOptions {
  /** For so long the call waits if the method says "not yet". */
  waitMs?: number;
  /** Ends the call, which then throws the signal's reason. The command may still be applied, at most once. */
  signal?: AbortSignal;
}

export interface QueryOptions {
  consistency?: Consistency;
  /** Answers only once this log index is applied. */
  minIndex?: number;
  signal?: AbortSignal;
}

/** What a method has returned, and the log index from which a watch can go on. */
export interface Result<T> {
  value: T;
  index: number;
}

/** A client of the cluster that the options, the variables or the context name. */
export async function connect(options: Options = {}): Promise<Client> {
  return new Client(options);
}

/** A cluster. Share one client: commands that are called at the same time are gathered. */
export class Client {
  readonly #cluster: Cluster;
  readonly #fsms = new Map<string, Fsm>();

  constructor(options: Options = {}) {
    this.#cluster = new Cluster(findSettings(options));
  }

  fsm(name: string): Fsm {
    const fsm = this.#fsms.get(name) ?? new Fsm(this.#cluster, name);
    this.#fsms.set(name, fsm);
    return fsm;
  }

  /** Ends the calls and watches that are on their way. */
  close(): void {
    this.#cluster.close();
  }
}

/** The methods and events of one fsm. */
export class Fsm {
  readonly name: string;
  readonly #cluster: Cluster;
  readonly #lane: Lane;

  /** Use `Client.fsm`. */
  constructor(cluster: Cluster, name: string) {
    this.name = name;
    this.#cluster = cluster;
    this.#lane = new Lane(cluster, name);
  }

  /** Calls a command exactly once. */
  async command<T = unknown>(method: string, args?: object, options?: CommandOptions): Promise<T> {
    return (await this.commandAt<T>(method, args, options)).value;
  }

  /** Like `command`, with the log index. */
  async commandAt<T = unknown>(method: string, args?: object, options: CommandOptions = {}): Promise<Result<T>> {
    const { waitMs = 0, signal } = options;
    const [command, until] = [`${method} ${encoded(method, args)}`, performance.now() + waitMs];
    for (;;) {
      // Each try is a command of its own, so no node has one that it could send later.
      try {
        const { reply, index } = await this.#lane.apply(command, signal);
        return result(reply, index);
      } catch (error) {
        if (!(error instanceof NotYet && (await this.#woken(error, until, signal)))) throw error;
      }
    }
  }

  /** Calls a query. */
  async query<T = unknown>(method: string, args?: object, options?: QueryOptions): Promise<T> {
    return (await this.queryAt<T>(method, args, options)).value;
  }

  /** Like `query`, with the log index that it has seen. */
  async queryAt<T = unknown>(method: string, args?: object, options: QueryOptions = {}): Promise<Result<T>> {
    const { consistency = "linearizable", minIndex, signal } = options;
    const body = new TextEncoder().encode(encoded(method, args));
    // The route takes commands too, but none with a consistency.
    const headers: Record<string, string> = { "content-type": "application/json", "coracle-consistency": consistency };
    if (minIndex !== undefined) headers["coracle-min-index"] = `${minIndex}`;
    const path = `${fsmPath(this.name)}/call/${method}`;
    const response = await this.#cluster.read({ path, body, headers, signal, deadline: this.#cluster.deadline() });
    return result(response.body, Number(response.header("coracle-index") ?? 0));
  }

  /** Sends a command to a machine without methods, exactly once. */
  async apply(command: Uint8Array | string, options: { signal?: AbortSignal } = {}): Promise<Uint8Array> {
    // A copy, since every attempt has to send the same bytes.
    const own = typeof command === "string" ? command : new Uint8Array(command);
    return (await this.#lane.apply(own, options.signal)).reply.slice();
  }

  /** The events from now, behind a cursor, or behind an index. */
  watch<T = unknown>(options: WatchOptions = {}): Watch<T> {
    return new Watch<T>(this.#cluster, this.name, options);
  }

  /** Whether the command is worth another try before the time is up. */
  async #woken({ topic, index }: NotYet, until: number, signal?: AbortSignal): Promise<boolean> {
    const path = `${fsmPath(this.name)}/wait?topic=${encodeURIComponent(topic)}&index=${index}`;
    for (let left; (left = until - performance.now()) > 0; ) {
      const held = Math.min(left, WAIT_SLICE);
      const [headers, deadline] = [{ "coracle-wait": duration(held) }, this.#cluster.deadline()];
      const { problem, body } = await this.#cluster.send({ path, headers, deadline, held, signal });
      signal?.throwIfAborted();
      const woken = problem ? undefined : isWoken(body);
      if (woken === false) continue;
      // The try says what is wrong, if anything still is.
      if (!woken) await sleep(Math.min(left, BLIND_PAUSE));
      return true;
    }
    return false;
  }
}

function isWoken(body: Uint8Array): boolean | undefined {
  try {
    return JSON.parse(text(body)).woken;
  } catch {
    return undefined;
  }
}

function encoded(method: string, args: object | undefined): string {
  if (!/^\w+$/.test(method)) throw new BadCall(`${JSON.stringify(method)} is no name of a method`, "bad-call");
  let why = "";
  try {
    const json = JSON.stringify(args ?? {});
    if (json.startsWith("{")) return json;
  } catch (error) {
    why = `: ${error}`;
  }
  throw new BadCall(`the arguments of ${method}: want JSON values by name${why}`, "bad-call");
}

function result<T>(reply: Uint8Array, index: number): Result<T> {
  try {
    return { value: JSON.parse(text(reply)), index };
  } catch {
    const shown = JSON.stringify(text(reply.subarray(0, 80)));
    const message = `the call has succeeded, but ${shown} is not JSON; use apply for an fsm without methods`;
    throw new CoracleError(message, "bad-reply", index);
  }
}
