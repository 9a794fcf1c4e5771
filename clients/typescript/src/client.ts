// The public API for connecting to a cluster and calling the methods of an fsm (replicated state machine).

import { Cluster, fsmPath } from "./cluster.js";
import { findSettings, type Options } from "./context.js";
import { BadCall, CoracleError, errorOf } from "./errors.js";
import { text } from "./exchange.js";
import { createFsm, type CreateFsmOptions, type FsmInfo, listFsms, removeFsm } from "./fsms.js";
import { fromJson, toJson } from "./json.js";
import { type Applied, applied, Lane } from "./lane.js";
import { checkOptions, type OptionNames } from "./options.js";
import { Queries } from "./queries.js";
import { startingWatches, WATCH_IS_STARTING } from "./starting.js";
import { Waiter } from "./waiter.js";
import { startWatch, type StartingWatch, type WatchOptions } from "./watch.js";

/** The maximum number of fsms whose sessions are cached. A program may have one fsm per user. */
const MAX_FSMS = 1024;
const MAX_KEY_LENGTH = 128;

const COMMAND_OPTIONS: OptionNames<CommandOptions> = { waitMs: true, idempotencyKey: true, signal: true };
const QUERY_OPTIONS: OptionNames<QueryOptions> = { consistency: true, minIndex: true, waitMs: true, signal: true };

export type Consistency = "linearizable" | "leader" | "lease" | "stale";

export interface CommandOptions {
  /** How long to wait and retry if the method responds with "not yet", in milliseconds. */
  waitMs?: number;
  /** Calls with the same key apply the command only once, and all return its outcome. */
  idempotencyKey?: string;
  /** Aborts the call, which then throws the signal's reason. The command may still be applied, at most once. */
  signal?: AbortSignal;
}

export interface QueryOptions {
  consistency?: Consistency;
  /** Delays the query until the node has applied this log index. */
  minIndex?: number;
  /** The time for which the call waits if the method says "not yet". */
  waitMs?: number;
  signal?: AbortSignal;
}

/** A method's return value, and the log index from which a watch can continue. */
export interface Result<T> {
  value: T;
  index: number;
}

/** Creates a client for the cluster named by the options, the environment variables or the CLI context. */
export async function connect(options: Options = {}): Promise<Client> {
  return new Client(options);
}

/** A client for one cluster. Share one instance, so that concurrent commands and queries are batched. */
export class Client {
  readonly #cluster: Cluster;
  readonly #fsms = new Map<string, Fsm>();

  constructor(options: Options = {}) {
    this.#cluster = new Cluster(findSettings(options));
  }

  fsm(name: string): Fsm {
    let fsm = this.#fsms.get(name);
    if (!fsm) this.#fsms.set(name, (fsm = new Fsm(this.#cluster, name)));
    // Evict the oldest entry. Existing references to the evicted `Fsm` remain usable.
    if (this.#fsms.size > MAX_FSMS) this.#fsms.delete(this.#fsms.keys().next().value ?? "");
    return fsm;
  }

  /** Creates an fsm, and resolves when the fsm serves requests. The call is safe to retry. */
  createFsm(name: string, options: CreateFsmOptions): Promise<FsmInfo> {
    return createFsm(this.#cluster, name, options);
  }

  /** Lists the fsms that the token may read, sorted by name. */
  listFsms(options: { signal?: AbortSignal } = {}): Promise<FsmInfo[]> {
    return listFsms(this.#cluster, options);
  }

  /** Removes an fsm with its state. */
  removeFsm(name: string, options: { signal?: AbortSignal } = {}): Promise<void> {
    return removeFsm(this.#cluster, name, options);
  }

  /** Aborts all calls and watches in progress. */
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
    return this.#decodeReply(await this.#call(method, args, options));
  }

  /** Calls a command exactly once, and returns the result with the command's log index. */
  async commandAt<T = unknown>(method: string, args?: object, options: CommandOptions = {}): Promise<Result<T>> {
    const answer = await this.#call(method, args, options);
    return { value: this.#decodeReply(answer), index: answer.index };
  }

  /** Calls a query. */
  async query<T = unknown>(method: string, args?: object, options?: QueryOptions): Promise<T> {
    return (await this.queryAt<T>(method, args, options)).value;
  }

  /** Calls a query, and returns the result with the log index of the state that was read. */
  async queryAt<T = unknown>(method: string, args?: object, options: QueryOptions = {}): Promise<Result<T>> {
    checkOptions("a query", options, QUERY_OPTIONS);
    const { consistency = "linearizable", minIndex, waitMs, signal } = options;
    const query = { method, args: encodeArguments(method, args), consistency, minIndex, signal };
    const read = (deadline: number) => this.#queries.execute({ ...query, deadline });
    const answer = await new Waiter(this.#cluster, this.name, waitMs || 0).run(read, signal);
    return { value: this.#decodeReply(answer), index: answer.index };
  }

  /** Sends a command to a machine without methods, exactly once. */
  async apply(command: Uint8Array | string, options: Omit<CommandOptions, "waitMs"> = {}): Promise<Uint8Array> {
    checkOptions("apply", options, { idempotencyKey: true, signal: true });
    // Copy the bytes, because every attempt must send the same command even if the caller reuses its buffer.
    const own = typeof command === "string" ? command : new Uint8Array(command);
    return (await this.#send(own, options)).reply.slice();
  }

  /**
   * Watches the fsm's events, starting now, after a cursor, or after a log index.
   *
   * The watch receives the events of every command that this program sends to the fsm from now on. Await the watch
   * before you tell another program to send commands.
   */
  watch<T = unknown>(options: WatchOptions = {}): StartingWatch<T> {
    return startWatch<T>(this.#cluster, this.name, options);
  }

  #call(method: string, args: object | undefined, options: CommandOptions = {}): Promise<Applied> {
    checkOptions("a command", options, COMMAND_OPTIONS);
    return this.#send(`${method} ${encodeArguments(method, args)}`, options);
  }

  #send(command: Uint8Array<ArrayBuffer> | string, options: CommandOptions): Promise<Applied> {
    const { waitMs, idempotencyKey, signal } = options;
    // Accept `null` as no key, because `Headers.get` returns `null` for a missing header.
    if (idempotencyKey !== undefined && idempotencyKey !== null) {
      return this.#sendWithKey(command, idempotencyKey, options);
    }
    if (!waitMs) return this.#lane.apply(command, this.#cluster.deadline(), signal);
    const waiter = new Waiter(this.#cluster, this.name, waitMs);
    return waiter.run((deadline) => this.#waitingLane.apply(command, deadline, signal), signal);
  }

  /**
   * Sends a command with an idempotency key. The node does the waiting and retrying, because a "not yet" response
   * becomes the key's final outcome. Disconnecting does not consume the key.
   */
  async #sendWithKey(
    command: Uint8Array<ArrayBuffer> | string,
    key: string,
    options: CommandOptions,
  ): Promise<Applied> {
    if (typeof key !== "string" || key.length > MAX_KEY_LENGTH || !/^[!-~]+$/.test(key)) {
      const expected = `expected a string of 1 to ${MAX_KEY_LENGTH} visible ASCII characters`;
      throw new BadCall(
        `${JSON.stringify(String(key).slice(0, 200))} is not a valid idempotency key; ${expected}`,
        "bad-call",
      );
    }
    const until = performance.now() + Math.max(0, options.waitMs || 0);
    const attempt = {
      path: `${fsmPath(this.name)}/apply`,
      fsm: this.name,
      body: typeof command === "string" ? new TextEncoder().encode(command) : command,
      headers: { "content-type": "application/octet-stream", "idempotency-key": key },
      deadline: until + this.#cluster.settings.timeoutMs,
      until,
      disconnectsEarly: true,
      signal: options.signal,
    };
    const watches = startingWatches(this.#cluster, this.name, attempt.deadline, options.signal);
    if (watches && !(await watches)) throw options.signal?.aborted ? options.signal.reason : errorOf(WATCH_IS_STARTING);
    return applied(await this.#cluster.sendWithRetries(attempt, true));
  }

  #decodeReply<T>({ reply, index }: Applied): T {
    try {
      return fromJson(text(reply), this.#cluster.settings.bigInts);
    } catch {
      const shown = JSON.stringify(text(reply.subarray(0, 80)));
      const message = `the call succeeded, but ${shown} is not JSON; use apply for an fsm without methods`;
      throw new CoracleError(message, "bad-reply", index);
    }
  }
}

function encodeArguments(method: string, args: object | undefined): string {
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
