// Which node to ask, and how often. Times are in milliseconds, by `performance.now`.

import { isEndpoint, type Settings } from "./context.js";
import { CLOSED, errorOf, lost, type Problem, readProblem, unreachable } from "./errors.js";
import { onAbort } from "./signals.js";
import { NotSent, type Stream, type Transport, transportFor } from "./transport.js";

export const FIRST_PAUSE = 20;
export const LONGEST_PAUSE = 500;
/** An attempt gets a share of the time, so that a node that hangs does not use it all up. */
const ATTEMPT_SHARE = 3;
const MIN_ATTEMPT = 1000;
const LONGEST_ATTEMPT = 300_000;
/** The node gives up so much before the client does, so that its answer arrives. */
const GRACE = 500;
const MEMBERS_PATIENCE = 1000;
const MEMBERS_KEPT = 30_000;
/** For so long a node that gave no answer is not preferred for being the leader. */
const SHUNNED = 10_000;
const MAX_ENDPOINTS = 256;
/** More than any reply has, also in base64. */
export const MAX_REPLY_BYTES = 32 << 20;

export interface Attempt {
  path: string;
  deadline: number;
  body?: Uint8Array<ArrayBuffer>;
  headers?: Record<string, string>;
  /** For so long the node may hold it on purpose. */
  held?: number;
  /** How many the response may have. */
  replies?: number;
  endpoint?: string;
  signal?: AbortSignal;
}

/** With a problem, it has what came before that. */
export interface Response {
  status: number;
  header(name: string): string | undefined;
  body: Uint8Array;
  problem?: Problem;
}

interface Members {
  view: number;
  members: { node: number; http: string; quic: string }[];
}

const decoder = new TextDecoder();

export const text = (bytes: Uint8Array): string => decoder.decode(bytes);
export const fsmPath = (name: string): string => `/v1/fsms/${encodeURIComponent(name)}`;
export const duration = (ms: number): string => `${Math.max(1, Math.round(ms))}ms`;
export const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

/** One request, which ends when its time is up, its caller gives up or the client is closed. */
export class Exchange {
  readonly endpoint: string;
  readonly #cluster: Cluster;
  readonly #attempt: Attempt;
  readonly #controller = new AbortController();
  #timer: ReturnType<typeof setTimeout> | undefined;
  #stopListening: (() => void) | undefined;
  readonly abort = (): void => {
    this.#controller.abort();
    this.end();
  };

  constructor(cluster: Cluster, attempt: Attempt) {
    this.#cluster = cluster;
    this.#attempt = attempt;
    this.endpoint = attempt.endpoint ?? cluster.current;
  }

  async open(): Promise<Stream | Problem> {
    const { path, body, deadline, held = 0, signal } = this.#attempt;
    const { token, timeoutMs } = this.#cluster.settings;
    if (this.#cluster.isClosed || signal?.aborted) return CLOSED;
    const share = Math.min(Math.max(timeoutMs / ATTEMPT_SHARE, MIN_ATTEMPT), LONGEST_ATTEMPT);
    const limit = Math.max(0, Math.min(share, deadline - performance.now()));
    const headers: Record<string, string> = { "coracle-timeout": duration(limit), ...this.#attempt.headers };
    if (token) headers.authorization = `Bearer ${token}`;
    this.#cluster.exchanges.add(this);
    this.#stopListening = signal && onAbort(signal, this.abort);
    this.allow(held + limit + GRACE);
    try {
      const url = this.endpoint + path;
      return await this.#cluster.transport.open({ url, headers, body, signal: this.#controller.signal });
    } catch (error) {
      this.end();
      if (error instanceof NotSent) return unreachable(`${this.endpoint} cannot be reached: ${error.message}`);
      return lost(`${this.endpoint} gave no answer: ${error}`);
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
        if (size > MAX_REPLY_BYTES * (this.#attempt.replies ?? 1)) throw new RangeError("it does not end");
      }
    } catch (error) {
      problem = lost(`the answer of ${this.endpoint} broke off: ${error}`);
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
  allow(ms?: number): void {
    clearTimeout(this.#timer);
    if (ms !== undefined) this.#timer = setTimeout(this.abort, ms);
  }

  end(): void {
    this.allow();
    this.#cluster.exchanges.delete(this);
    this.#stopListening?.();
  }
}

export class Cluster {
  readonly settings: Settings;
  readonly transport: Transport;
  readonly exchanges = new Set<Exchange>();
  current: string;
  isClosed = false;
  #endpoints: string[];
  #nodes = new Map<number, string>();
  readonly #failed = new Map<string, number>();
  #membersDue = 0;

  constructor(settings: Settings) {
    this.settings = settings;
    this.transport = transportFor(settings);
    this.#endpoints = settings.endpoints;
    this.current = settings.endpoints[0];
  }

  close(): void {
    this.isClosed = true;
    for (const exchange of this.exchanges) exchange.abort();
    this.transport.close();
  }

  /** The end of a call that begins now. */
  deadline(): number {
    return performance.now() + this.settings.timeoutMs;
  }

  moveOn(failed: string): void {
    this.#failed.set(failed, performance.now());
    if (this.current !== failed) return;
    this.current = this.#endpoints[(this.#endpoints.indexOf(failed) + 1) % this.#endpoints.length];
  }

  /** The endpoint of a node, unless it has failed lately; or else the usual one. */
  prefer(node: number): string {
    const endpoint = this.#nodes.get(node);
    const isGood = endpoint && performance.now() - (this.#failed.get(endpoint) ?? -SHUNNED) >= SHUNNED;
    return isGood ? endpoint : this.current;
  }

  /** One attempt. After a problem that may pass, the next one goes to another node. */
  async send(attempt: Attempt): Promise<Response> {
    const exchange = new Exchange(this, attempt);
    const opened = await exchange.open();
    const response =
      "code" in opened
        ? { status: 0, header: () => undefined, body: new Uint8Array(), problem: opened }
        : await exchange.finish(opened);
    if (response.problem?.retryable && !attempt.signal?.aborted) this.moveOn(exchange.endpoint);
    return response;
  }

  /** Repeats a request that may be repeated, until it succeeds or the time is up. */
  async read(attempt: Attempt): Promise<Response> {
    for (let pause = FIRST_PAUSE; ; pause = Math.min(2 * pause, LONGEST_PAUSE)) {
      await this.discover(attempt.deadline);
      const response = await this.send(attempt);
      const { problem } = response;
      if (!problem) return response;
      attempt.signal?.throwIfAborted();
      if (!problem.retryable || performance.now() + pause >= attempt.deadline) throw errorOf(problem);
      await sleep(pause);
    }
  }

  /** Asks for the members if that is due. Nothing fails without them. */
  async discover(deadline: number): Promise<void> {
    const [now, endpoint] = [performance.now(), this.current];
    // A browser may be allowed at, and trust, only the nodes that it was given.
    if (now < this.#membersDue || this.settings.fetch) return;
    this.#membersDue = now + MEMBERS_KEPT;
    deadline = Math.min(deadline, now + MEMBERS_PATIENCE);
    const { problem, body } = await this.send({ path: "/v1/members", deadline, endpoint });
    if (problem?.retryable) this.#membersDue = now;
    if (problem) return;
    try {
      this.#nodes = usable(JSON.parse(text(body)), endpoint, this.settings.ca !== undefined);
      this.#endpoints = [...new Set([...this.settings.endpoints, ...this.#nodes.values()])];
    } catch {
      // A node that has just started or joined may know nobody yet.
      this.#membersDue = now + MEMBERS_PATIENCE;
    }
  }
}

function isLoopback(url: string): boolean {
  return URL.canParse(url) && /^(localhost|127\.\d+\.\d+\.\d+|\[::1\])$/.test(new URL(url).hostname);
}

/** The members that can be asked from here, given that `asked` has made this list. */
function usable({ view, members }: Members, asked: string, hasAuthority: boolean): Map<number, string> {
  const own = members.find((it) => it.node === view);
  if (!own) throw new RangeError(`node ${view} does not list itself`);
  // Otherwise loopback may be another machine's, and the token would go to whoever has the port on this one.
  const isHere = isLoopback(asked) && new URL(asked).port === new URL(own.http).port;
  const found = members.slice(0, MAX_ENDPOINTS).filter(({ http, quic }) => {
    const isLocal = isHere && isLoopback(http) && isLoopback(`http://${quic}`);
    return isEndpoint(http) && (http.startsWith("https:") ? hasAuthority : isLocal);
  });
  // The port serves both, and who has asked for TLS keeps it.
  const scheme = asked.startsWith("https:") ? "https:" : "http:";
  return new Map(found.map((it) => [it.node, it.http.replace(/^http:/, scheme)]));
}
