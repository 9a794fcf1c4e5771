// A single HTTP request to one node. Times are in milliseconds, measured by `performance.now`.

import type { Cluster } from "./cluster.js";
import { CLOSED, noResponse, type Problem, readProblem, unreachable } from "./errors.js";
import { onAbort } from "./signals.js";
import { NotSent, type Stream } from "./transport.js";
import { LONG_TURN, Turns } from "./turns.js";

/** Each attempt gets the timeout divided by this number, so that a hung node cannot consume the whole timeout. */
const ATTEMPT_SHARE = 3;
const MIN_ATTEMPT = 1000;
const MAX_ATTEMPT = 300_000;
/** How much longer than the node's timeout the client waits, so that the node's timeout response can arrive. */
const GRACE = 500;
/** The maximum duration of one wait request. A longer wait uses several requests, in case the node has failed. */
const WAIT_SLICE = 20_000;
/** The maximum `Coracle-Wait` that a node accepts. */
const MAX_WAIT = 600_000;
/** An upper bound for the size of one reply, even in base64. */
export const MAX_REPLY_BYTES = 32 << 20;

export interface Attempt {
  path: string;
  deadline: number;
  /** The maximum duration of the attempt, including the grace period. */
  maxDuration?: number;
  method?: "PUT" | "DELETE";
  body?: Uint8Array<ArrayBuffer>;
  headers?: Record<string, string>;
  /** Overrides the client's timeout. */
  timeoutMs?: number;
  /** The time until which the node should hold the request while the call waits. */
  until?: number;
  /** If true, the node receives the full wait time, and the client disconnects after `WAIT_SLICE`. */
  disconnectsEarly?: boolean;
  isWatch?: boolean;
  /** If true, the request goes to the front of a browser's queue for connections. */
  isUrgent?: boolean;
  /** The maximum number of replies in the response. */
  replies?: number;
  /** The fsm whose leader should receive the request. */
  fsm?: string;
  endpoint?: string;
  signal?: AbortSignal;
}

/** A node's response. If `problem` is set, the other fields contain the data received before the failure. */
export interface Response {
  status: number;
  header(name: string): string | undefined;
  body: Uint8Array;
  problem?: Problem;
}

const decoder = new TextDecoder();

export const text = (bytes: Uint8Array): string => decoder.decode(bytes);
const duration = (ms: number): string => `${Math.max(1, Math.round(ms))}ms`;

/** A request in progress. It is aborted when it times out, its signal is aborted or the client is closed. */
export class Exchange {
  readonly endpoint: string;
  /** The time for which the node was asked to hold the request. */
  held = 0;
  /** True if the client disconnected on purpose, so the failure does not count against the node. */
  isPreempted = false;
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
  readonly preempt = (): void => {
    this.isPreempted = true;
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
      this.setTimer(Math.min((isWatch ? deadline : until) - performance.now(), MAX_WAIT), this.preempt);
      await this.#turns.take(this, isUrgent);
      if (this.#controller.signal.aborted) return unreachable("the browser has no free connection");
    }
    try {
      return await this.#send(isHeld);
    } catch (error) {
      this.end();
      if (error instanceof NotSent) return unreachable(`${this.endpoint} cannot be reached: ${error.message}`);
      return noResponse(`${this.endpoint} did not respond: ${error}`);
    }
  }

  /** Reads the whole response body and releases the exchange. */
  async finish({ status, header, body: stream }: Stream): Promise<Response> {
    const pieces: Uint8Array[] = [];
    let problem;
    let size = 0;
    try {
      for await (const piece of stream) {
        pieces.push(piece);
        size += piece.length;
        if (size > MAX_REPLY_BYTES * (this.#attempt.replies ?? 1)) {
          throw new RangeError("the response exceeds the size limit");
        }
      }
      // When the client aborts a response that has no length, the stream ends without an error.
      if (this.#controller.signal.aborted) throw new Error("timed out");
    } catch (error) {
      problem = noResponse(`the response from ${this.endpoint} was interrupted: ${error}`);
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

  /** Schedules `then` to run in `ms` milliseconds, replacing the previous timer. Without `ms`, clears the timer. */
  setTimer(ms?: number, then = this.abort): void {
    clearTimeout(this.#timer);
    if (ms !== undefined) this.#timer = setTimeout(then, ms);
  }

  /** In a browser, restarts this request's turn on a connection, for at least `ms` milliseconds. */
  renewTurn(ms = 0): void {
    this.#turns?.grant(this, Math.max(ms, this.#turns.length()));
  }

  end(): void {
    this.setTimer();
    this.#cluster.end(this);
    this.#turns?.leave(this);
    this.#stopListening?.();
  }

  async #send(isHeld: boolean): Promise<Stream> {
    const {
      path,
      body,
      method = body ? "POST" : "GET",
      deadline,
      until = 0,
      disconnectsEarly,
      isWatch,
    } = this.#attempt;
    const [{ token, timeoutMs }, now, turns] = [this.#cluster.settings, performance.now(), this.#turns];
    const headers = { ...this.#attempt.headers };
    const rest = Math.max(0, until - now);
    this.held = Math.min(rest, WAIT_SLICE);
    if (isHeld && !isWatch) {
      // Prefer a short wait to disconnecting: the connection stays reusable, and the response confirms the wait.
      if (!disconnectsEarly && turns?.isScarce()) this.held = Math.min(rest, turns.length());
      else this.renewTurn(LONG_TURN);
      headers["coracle-wait"] = duration(disconnectsEarly ? Math.min(rest, MAX_WAIT) : this.held);
    }
    const whole = this.#attempt.timeoutMs ?? timeoutMs;
    const share = Math.min(Math.max(whole / ATTEMPT_SHARE, MIN_ATTEMPT), MAX_ATTEMPT);
    const limit = Math.max(0, Math.min(share, deadline - now - this.held));
    headers["coracle-timeout"] = duration(limit);
    if (token) headers.authorization = `Bearer ${token}`;
    this.setTimer(Math.min(this.held + limit + GRACE, this.#attempt.maxDuration ?? Infinity), () => {
      if (disconnectsEarly && rest > this.held) return this.preempt();
      this.abort();
      turns?.recordStall();
    });
    const [url, { signal }] = [this.endpoint + path, this.#controller];
    const stream = await this.#cluster.transport.open({ method, url, headers, body, isHeld, signal });
    if (isHeld) turns?.recordLatency(performance.now() - now - this.held);
    return stream;
  }
}
