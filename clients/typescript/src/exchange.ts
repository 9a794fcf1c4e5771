// One request to one node. Times are in milliseconds, by `performance.now`.

import type { Cluster } from "./cluster.js";
import { CLOSED, lost, type Problem, readProblem, unreachable } from "./errors.js";
import { onAbort } from "./signals.js";
import { NotSent, type Stream } from "./transport.js";
import { LONG_TURN, Turns } from "./turns.js";

/** An attempt gets a share of the time, so that a node that hangs does not use it all up. */
const ATTEMPT_SHARE = 3;
const MIN_ATTEMPT = 1000;
const LONGEST_ATTEMPT = 300_000;
/** The node gives up so much before the client does, so that its answer arrives. */
const GRACE = 500;
/** The longest time for which one node is relied on to wake a waiter. */
const WAIT_SLICE = 20_000;
/** A node takes no longer `Coracle-Wait`. */
const LONGEST_WAIT = 600_000;
/** More than any reply has, also in base64. */
export const MAX_REPLY_BYTES = 32 << 20;

export interface Attempt {
  path: string;
  deadline: number;
  /** The longest time that the attempt may take, grace included. */
  atMost?: number;
  method?: "PUT" | "DELETE";
  body?: Uint8Array<ArrayBuffer>;
  headers?: Record<string, string>;
  /** The timeout of the call, if that is not the client's. */
  timeoutMs?: number;
  /** The end of the wait for which the node is to hold it. */
  until?: number;
  /** The node is told of the whole wait, and the client hangs up after a slice of it. */
  hangsUp?: boolean;
  isWatch?: boolean;
  /** In a browser it goes before those that have had a turn. */
  isUrgent?: boolean;
  /** How many the response may have. */
  replies?: number;
  /** The fsm whose leader is to be asked. */
  fsm?: string;
  endpoint?: string;
  signal?: AbortSignal;
}

/** A node's response. With a problem, the other fields have what came before that. */
export interface Response {
  status: number;
  header(name: string): string | undefined;
  body: Uint8Array;
  problem?: Problem;
}

const decoder = new TextDecoder();

export const text = (bytes: Uint8Array): string => decoder.decode(bytes);
const duration = (ms: number): string => `${Math.max(1, Math.round(ms))}ms`;

/** One request, which ends when its time is up, its caller gives up or the client is closed. */
export class Exchange {
  readonly endpoint: string;
  /** The time for which the node was asked to hold the request. */
  held = 0;
  /** The client has hung up on a node that did nothing wrong. */
  isCut = false;
  readonly #cluster: Cluster;
  readonly #attempt: Attempt;
  readonly #turns: Turns | undefined;
  readonly #controller = new AbortController();
  #timer: ReturnType<typeof setTimeout> | undefined;
  #stopListening: (() => void) | undefined;
  readonly abort = (): void => {
    this.#controller.abort();
    this.end();
  };
  readonly cut = (): void => {
    this.isCut = true;
    this.abort();
  };

  constructor(cluster: Cluster, attempt: Attempt) {
    this.#cluster = cluster;
    this.#attempt = attempt;
    this.endpoint = attempt.endpoint ?? cluster.route(attempt.fsm);
    this.#turns = cluster.settings.isBrowser ? Turns.at(this.endpoint) : undefined;
  }

  async open(): Promise<Stream | Problem> {
    const { deadline, until = 0, isWatch = false, isUrgent = false, signal } = this.#attempt;
    if (this.#cluster.isClosed || signal?.aborted) return CLOSED;
    const isHeld = isWatch || until > performance.now();
    this.#cluster.begin(this, isHeld);
    this.#stopListening = signal && onAbort(signal, this.abort);
    if (isHeld && this.#turns) {
      this.allow(Math.min((isWatch ? deadline : until) - performance.now(), LONGEST_WAIT), this.cut);
      await this.#turns.take(this, isUrgent);
      if (this.#controller.signal.aborted) return unreachable("the browser has no free connection");
    }
    try {
      return await this.#send(isHeld);
    } catch (error) {
      this.end();
      if (error instanceof NotSent) return unreachable(`${this.endpoint} cannot be reached: ${error.message}`);
      return lost(`${this.endpoint} did not respond: ${error}`);
    }
  }

  /** Reads the rest. */
  async finish({ status, header, body: stream }: Stream): Promise<Response> {
    const pieces: Uint8Array[] = [];
    let problem;
    let size = 0;
    try {
      for await (const piece of stream) {
        pieces.push(piece);
        size += piece.length;
        if (size > MAX_REPLY_BYTES * (this.#attempt.replies ?? 1)) throw new RangeError("the response exceeds the size limit");
      }
      // An answer without a length ends as if it were whole when the client hangs up.
      if (this.#controller.signal.aborted) throw new Error("timed out");
    } catch (error) {
      problem = lost(`the response from ${this.endpoint} was interrupted: ${error}`);
      this.abort();
    }
    this.end();
    const body = new Uint8Array(size);
    let at = 0;
    for (const piece of pieces) {
      body.set(piece, at);
      at += piece.length;
    }
    if (status !== 200) problem ??= readProblem(text(body), status);
    return { status, header, body, problem };
  }

  /** Gives it so much time from now, or any. */
  allow(ms?: number, then = this.abort): void {
    clearTimeout(this.#timer);
    if (ms !== undefined) this.#timer = setTimeout(then, ms);
  }

  /** In a browser its turn begins anew, and lasts at least so long. */
  renewTurn(ms = 0): void {
    this.#turns?.grant(this, Math.max(ms, this.#turns.length()));
  }

  end(): void {
    this.allow();
    this.#cluster.end(this);
    this.#turns?.leave(this);
    this.#stopListening?.();
  }

  async #send(isHeld: boolean): Promise<Stream> {
    const { path, body, method = body ? "POST" : "GET", deadline, until = 0, hangsUp, isWatch } = this.#attempt;
    const [{ token, timeoutMs }, now, turns] = [this.#cluster.settings, performance.now(), this.#turns];
    const headers = { ...this.#attempt.headers };
    const rest = Math.max(0, until - now);
    this.held = Math.min(rest, WAIT_SLICE);
    if (isHeld && !isWatch) {
      // A wait that the node ends keeps its connection, and is sure to have been heard.
      if (!hangsUp && turns?.isScarce()) this.held = Math.min(rest, turns.length());
      else this.renewTurn(LONG_TURN);
      headers["coracle-wait"] = duration(hangsUp ? Math.min(rest, LONGEST_WAIT) : this.held);
    }
    const whole = this.#attempt.timeoutMs ?? timeoutMs;
    const share = Math.min(Math.max(whole / ATTEMPT_SHARE, MIN_ATTEMPT), LONGEST_ATTEMPT);
    const limit = Math.max(0, Math.min(share, deadline - now - this.held));
    headers["coracle-timeout"] = duration(limit);
    if (token) headers.authorization = `Bearer ${token}`;
    this.allow(Math.min(this.held + limit + GRACE, this.#attempt.atMost ?? Infinity), () => {
      if (hangsUp && rest > this.held) return this.cut();
      this.abort();
      turns?.stalled();
    });
    const [url, { signal }] = [this.endpoint + path, this.#controller];
    const stream = await this.#cluster.transport.open({ method, url, headers, body, isHeld, signal });
    if (isHeld) turns?.answered(performance.now() - now - this.held);
    return stream;
  }
}
