// Shares a browser's few connections among long-running requests: event watches, and calls that wait for a change.
//
// A browser allows few connections per host, shared by all tabs. Long-running requests therefore take turns on some of
// the connections, and leave the rest to ordinary calls. Each request resumes from its cursor or index, so no event is
// lost between turns.

/** The maximum number of concurrent turns. In total, HTTP/1.1 allows 6 connections and HTTP/2 allows 100 streams. */
const [HTTP1_SLOTS, HTTP2_SLOTS] = [3, 96];
const CONNECTIONS = 6;
/** The maximum length of a turn over HTTP/1.1, in milliseconds. Another tab may be waiting for the connection. */
export const LONG_TURN = 1000;
/** The minimum average interval between the starts of turns, in milliseconds. */
const MIN_TURN_INTERVAL = 20;
/** A request that takes this many milliseconds longer than the fastest is assumed to have waited for another tab. */
const DELAY_THRESHOLD = 250;
const DELAY_TTL = 5000;
/** How long a TLS endpoint is assumed to lack HTTP/2 after a request has stalled, in milliseconds. */
const HTTP1_FALLBACK_TTL = 300_000;

/** A request that takes turns on a connection. */
export interface Preemptible {
  /** Disconnects, which ends the turn. */
  preempt(): void;
}

interface Turn {
  /** True if the turn has used its time and may be preempted. */
  isExpired: boolean;
  timer?: ReturnType<typeof setTimeout>;
}

const turnsByEndpoint = new Map<string, Turns>();

/** Schedules the turns of all clients in this page for one endpoint. */
export class Turns {
  readonly #active = new Map<Preemptible, Turn>();
  #waiting: [Preemptible, () => void][] = [];
  #http1Until: number;
  #delayedUntil = 0;
  #fastest = Infinity;

  static at(endpoint: string): Turns {
    let turns = turnsByEndpoint.get(endpoint);
    if (!turns) turnsByEndpoint.set(endpoint, (turns = new Turns(endpoint)));
    return turns;
  }

  private constructor(endpoint: string) {
    // Browsers speak HTTP/2 only with TLS.
    this.#http1Until = endpoint.startsWith("https:") ? 0 : Infinity;
  }

  /** Resolves when the request gets a turn or leaves the queue. Urgent requests, whose timeout is running, go first. */
  take(request: Preemptible, isUrgent: boolean): Promise<void> {
    return new Promise((resolve) => {
      this.#waiting[isUrgent ? "unshift" : "push"]([request, resolve]);
      this.#admit();
      if (this.#waiting.length > 0) [...this.#active].find(([, turn]) => turn.isExpired)?.[0].preempt();
    });
  }

  leave(request: Preemptible): void {
    clearTimeout(this.#active.get(request)?.timer);
    if (this.#active.delete(request)) return this.#admit();
    this.#waiting.find(([queued]) => queued === request)?.[1]();
    this.#waiting = this.#waiting.filter(([queued]) => queued !== request);
  }

  /** Returns whether connections are scarce, in which case turns end as soon as they expire. */
  isScarce(): boolean {
    return this.#slots() === HTTP1_SLOTS || this.#waiting.length > 0;
  }

  /** Returns the duration in milliseconds of a turn that begins now. Turns are shorter while other requests wait. */
  length(): number {
    const isContended = this.#waiting.length > 0 || performance.now() < this.#delayedUntil;
    const durationMs = isContended ? Math.min(2 * this.#fastest, LONG_TURN) : LONG_TURN;
    return Math.max(durationMs, MIN_TURN_INTERVAL * this.#slots());
  }

  /** Extends a turn to `ms` from now. After that, the turn continues only while connections are not scarce. */
  grant(request: Preemptible, ms: number): void {
    const turn = this.#active.get(request);
    if (!turn) return;
    clearTimeout(turn.timer);
    turn.isExpired = false;
    turn.timer = setTimeout(() => {
      turn.isExpired = true;
      if (this.isScarce()) request.preempt();
    }, ms);
  }

  /** Records the latency of a response, excluding the time for which the node was asked to hold the request. */
  recordLatency(ms: number): void {
    if (ms < 0) return;
    this.#fastest = Math.min(this.#fastest, ms);
    if (ms > this.#fastest + DELAY_THRESHOLD) this.#delayedUntil = performance.now() + DELAY_TTL;
  }

  /** Falls back to the HTTP/1.1 limit after a timeout, because a page cannot detect a proxy that lacks HTTP/2. */
  recordStall(): void {
    if (this.#active.size < CONNECTIONS) return;
    this.#http1Until = Math.max(this.#http1Until, performance.now() + HTTP1_FALLBACK_TTL);
    for (const request of [...this.#active.keys()]) request.preempt();
  }

  #slots(): number {
    return performance.now() < this.#http1Until ? HTTP1_SLOTS : HTTP2_SLOTS;
  }

  #admit(): void {
    for (const [request, begin] of this.#waiting.splice(0, Math.max(0, this.#slots() - this.#active.size))) {
      this.#active.set(request, { isExpired: false });
      begin();
    }
  }
}
