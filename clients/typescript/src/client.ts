// The client, and the calls of an fsm's methods.

import { Cluster, fsmPath, text } from "./cluster.js";
import { findSettings, type Options } from "./context.js";
import { BadCall, CoracleError, NotYet } from "./errors.js";
import { fromJson, toJson } from "./json.js";
import { type Applied, Lane } from "./lane.js";
import { Waiter } from "./waiter.js";
import { Watch, type WatchOptions } from "./watch.js";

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
    let fsm = this.#fsms.get(name);
    if (!fsm) this.#fsms.set(name, (fsm = new Fsm(this.#cluster, name)));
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
    return this.#value(await this.#call(method, args, options));
  }

  /** Like `command`, with the log index. */
  async commandAt<T = unknown>(method: string, args?: object, options: CommandOptions = {}): Promise<Result<T>> {
    const applied = await this.#call(method, args, options);
    return { value: this.#value(applied), index: applied.index };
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
    const index = Number(response.header("coracle-index") ?? 0);
    return { value: this.#value({ reply: response.body, index }), index };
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

  #call(method: string, args: object | undefined, options: CommandOptions | undefined): Promise<Applied> {
    const command = `${method} ${encoded(method, args)}`;
    if (!options?.waitMs) return this.#lane.apply(command, options?.signal);
    return this.#waiting(command, new Waiter(this.#cluster, this.name, options.waitMs), options.signal);
  }

  async #waiting(command: string, waiter: Waiter, signal: AbortSignal | undefined): Promise<Applied> {
    for (;;) {
      try {
        return await this.#lane.apply(command, signal);
      } catch (error) {
        if (!(error instanceof NotYet && (await waiter.woken(error, signal)))) throw error;
      }
    }
  }

  #value<T>({ reply, index }: Applied): T {
    try {
      return fromJson(text(reply), this.#cluster.settings.bigInts);
    } catch {
      const shown = JSON.stringify(text(reply.subarray(0, 80)));
      const message = `the call has succeeded, but ${shown} is not JSON; use apply for an fsm without methods`;
      throw new CoracleError(message, "bad-reply", index);
    }
  }
}

function encoded(method: string, args: object | undefined): string {
  if (!/^\w+$/.test(method)) throw new BadCall(`${JSON.stringify(method)} is no name of a method`, "bad-call");
  let why = "";
  try {
    const json = toJson(args ?? {});
    if (json.startsWith("{")) return json;
  } catch (error) {
    why = `: ${error}`;
  }
  throw new BadCall(`the arguments of ${method}: want JSON values by name${why}`, "bad-call");
}
