// The client, and the calls of an fsm's methods.

import { Cluster, fsmPath } from "./cluster.js";
import { findSettings, type Options } from "./context.js";
import { BadCall, CoracleError } from "./errors.js";
import { text } from "./exchange.js";
import { createFsm, type CreateFsmOptions, type FsmInfo, listFsms, removeFsm } from "./fsms.js";
import { fromJson, toJson } from "./json.js";
import { type Applied, applied, Lane } from "./lane.js";
import { Queries } from "./queries.js";
import { Waiter } from "./waiter.js";
import { Watch, type WatchOptions } from "./watch.js";

/** Whose sessions a client keeps. A program may have an fsm for each of its users. */
const MAX_FSMS = 1024;
const MAX_KEY_LENGTH = 128;

export type Consistency = "linearizable" | "leader" | "lease" | "stale";

export interface CommandOptions {
  /** The time for which the call waits if the method says "not yet". */
  waitMs?: number;
  /** All calls with one key are one command, and get its outcome. */
  idempotencyKey?: string;
  /** Ends the call, which then throws the signal's reason. The command may still be applied, at most once. */
  signal?: AbortSignal;
}

export interface QueryOptions {
  consistency?: Consistency;
  /** Answers only once this log index is applied. */
  minIndex?: number;
  /** The time for which the call waits if the method says "not yet". */
  waitMs?: number;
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

/** A cluster. Share one client: concurrent commands and queries are batched. */
export class Client {
  readonly #cluster: Cluster;
  readonly #fsms = new Map<string, Fsm>();

  constructor(options: Options = {}) {
    this.#cluster = new Cluster(findSettings(options));
  }

  fsm(name: string): Fsm {
    let fsm = this.#fsms.get(name);
    if (!fsm) this.#fsms.set(name, (fsm = new Fsm(this.#cluster, name)));
    // Whoever has the oldest can still use it.
    if (this.#fsms.size > MAX_FSMS) this.#fsms.delete(this.#fsms.keys().next().value ?? "");
    return fsm;
  }

  /** Creates an fsm, and ends when it serves. The same call may be repeated. */
  createFsm(name: string, options: CreateFsmOptions): Promise<FsmInfo> {
    return createFsm(this.#cluster, name, options);
  }

  /** The fsms that the token may read, by name. */
  listFsms(options: { signal?: AbortSignal } = {}): Promise<FsmInfo[]> {
    return listFsms(this.#cluster, options.signal);
  }

  /** Removes an fsm with its state. */
  removeFsm(name: string, options: { signal?: AbortSignal } = {}): Promise<void> {
    return removeFsm(this.#cluster, name, options.signal);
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
  readonly #waitingLane: Lane;
  readonly #queries: Queries;

  /** Use `Client.fsm`. */
  constructor(cluster: Cluster, name: string) {
    this.name = name;
    this.#cluster = cluster;
    this.#lane = new Lane(cluster, name, false);
    this.#waitingLane = new Lane(cluster, name, true);
    this.#queries = new Queries(cluster, name);
  }

  /** Calls a command exactly once. */
  async command<T = unknown>(method: string, args?: object, options?: CommandOptions): Promise<T> {
    return this.#value(await this.#call(method, args, options));
  }

  /** Like `command`, with the log index. */
  async commandAt<T = unknown>(method: string, args?: object, options: CommandOptions = {}): Promise<Result<T>> {
    const answer = await this.#call(method, args, options);
    return { value: this.#value(answer), index: answer.index };
  }

  /** Calls a query. */
  async query<T = unknown>(method: string, args?: object, options?: QueryOptions): Promise<T> {
    return (await this.queryAt<T>(method, args, options)).value;
  }

  /** Like `query`, with the log index that it has seen. */
  async queryAt<T = unknown>(method: string, args?: object, options: QueryOptions = {}): Promise<Result<T>> {
    const { consistency = "linearizable", minIndex, waitMs, signal } = options;
    const query = { method, args: encoded(method, args), consistency, minIndex, signal };
    const read = (deadline: number) => this.#queries.ask({ ...query, deadline });
    const answer = await new Waiter(this.#cluster, this.name, waitMs || 0).tries(read, signal);
    return { value: this.#value(answer), index: answer.index };
  }

  /** Sends a command to a machine without methods, exactly once. */
  async apply(command: Uint8Array | string, options: Omit<CommandOptions, "waitMs"> = {}): Promise<Uint8Array> {
    // A copy, since every attempt has to send the same bytes.
    const own = typeof command === "string" ? command : new Uint8Array(command);
    return (await this.#send(own, options)).reply.slice();
  }

  /** The events from now, behind a cursor, or behind an index. */
  watch<T = unknown>(options: WatchOptions = {}): Watch<T> {
    return new Watch<T>(this.#cluster, this.name, options);
  }

  #call(method: string, args: object | undefined, options: CommandOptions | undefined): Promise<Applied> {
    return this.#send(`${method} ${encoded(method, args)}`, options ?? {});
  }

  #send(command: Uint8Array<ArrayBuffer> | string, options: CommandOptions): Promise<Applied> {
    const { waitMs, idempotencyKey, signal } = options;
    // A header that a web request lacks is `null`.
    if (idempotencyKey !== undefined && idempotencyKey !== null) return this.#keyed(command, idempotencyKey, options);
    if (!waitMs) return this.#lane.apply(command, this.#cluster.deadline(), signal);
    const waiter = new Waiter(this.#cluster, this.name, waitMs);
    return waiter.tries((deadline) => this.#waitingLane.apply(command, deadline, signal), signal);
  }

  /** The node tries it again, since a "not yet" that it answers uses the key up. To hang up does not. */
  async #keyed(command: Uint8Array<ArrayBuffer> | string, key: string, options: CommandOptions): Promise<Applied> {
    if (typeof key !== "string" || key.length > MAX_KEY_LENGTH || !/^[!-~]+$/.test(key)) {
      const want = `expected a string of 1 to ${MAX_KEY_LENGTH} visible ASCII characters`;
      throw new BadCall(`${JSON.stringify(String(key).slice(0, 200))} is not a valid idempotency key; ${want}`, "bad-call");
    }
    const until = performance.now() + Math.max(0, options.waitMs || 0);
    const attempt = {
      path: `${fsmPath(this.name)}/apply`,
      fsm: this.name,
      body: typeof command === "string" ? new TextEncoder().encode(command) : command,
      headers: { "content-type": "application/octet-stream", "idempotency-key": key },
      deadline: until + this.#cluster.settings.timeoutMs,
      until,
      hangsUp: true,
      signal: options.signal,
    };
    return applied(await this.#cluster.repeat(attempt, true));
  }

  #value<T>({ reply, index }: Applied): T {
    try {
      return fromJson(text(reply), this.#cluster.settings.bigInts);
    } catch {
      const shown = JSON.stringify(text(reply.subarray(0, 80)));
      const message = `the call succeeded, but ${shown} is not JSON; use apply for an fsm without methods`;
      throw new CoracleError(message, "bad-reply", index);
    }
  }
}

function encoded(method: string, args: object | undefined): string {
  if (!/^\w+$/.test(method)) throw new BadCall(`${JSON.stringify(method)} is not a valid method name`, "bad-call");
  let why = "";
  try {
    const json = toJson(args ?? {});
    if (json.startsWith("{")) return json;
  } catch (error) {
    why = `: ${error}`;
  }
  throw new BadCall(`invalid arguments for ${method}: expected an object of JSON values${why}`, "bad-call");
}
