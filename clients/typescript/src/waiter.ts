// Retries a call that responded with "not yet". Each retry is a separate command, so no node holds a command that it
// could apply after the caller has given up.

import { type Cluster, encodeUrlPart, INITIAL_BACKOFF, fsmPath, MAX_BACKOFF, sleep } from "./cluster.js";
import { NotYet } from "./errors.js";
import { type Response, text } from "./exchange.js";

/** Milliseconds before a call is retried when no node accepts the wait. The delay doubles, as each retry is a write. */
const INITIAL_POLL_DELAY = 250;
const MAX_POLL_DELAY = 4000;

export class Waiter {
  readonly #cluster: Cluster;
  readonly #fsm: string;
  readonly #waitEnd: number;
  #pollDelay = INITIAL_POLL_DELAY;

  constructor(cluster: Cluster, fsm: string, waitMs: number) {
    this.#cluster = cluster;
    this.#fsm = fsm;
    this.#waitEnd = performance.now() + waitMs;
  }

  /** Retries `call` until it no longer throws `NotYet` or the wait time expires. */
  async run<T>(call: (deadline: number) => Promise<T>, signal?: AbortSignal): Promise<T> {
    for (;;) {
      try {
        return await call(this.#cluster.deadline(this.#waitEnd));
      } catch (error) {
        if (!(error instanceof NotYet && (await this.#waitForEvent(error, signal)))) throw error;
      }
    }
  }

  /** Waits for an event on the topic, and returns whether the call should be retried. */
  async #waitForEvent({ topic, index }: NotYet, signal?: AbortSignal): Promise<boolean> {
    const path = `${fsmPath(this.#fsm)}/wait?topic=${encodeUrlPart(topic)}&index=${index}`;
    let backoff = INITIAL_BACKOFF;
    /** The time at which to retry even without a notification. */
    let retryAt: number | undefined;
    for (let startedAt; (startedAt = performance.now()) < this.#waitEnd; ) {
      const deadline = this.#waitEnd + this.#cluster.settings.timeoutMs;
      const response = await this.#cluster.send({ path, fsm: this.#fsm, deadline, until: this.#waitEnd, signal });
      const [woken, { held, isPreempted }, now] = [parseWoken(response), response.exchange, performance.now()];
      signal?.throwIfAborted();
      if (woken || this.#cluster.isClosed) return true;
      if (now >= deadline) return false;
      if (isPreempted) {
        // The client aborted the long poll, for example to free one of a browser's few connections (see turns.ts). If
        // no time remains to poll again, retry the call once, because an event may have been missed.
        if (now >= this.#waitEnd) return true;
        continue;
      }
      // The long poll ended without an event, so poll again. A response in less than half of the requested hold time is
      // treated as a failure instead, to avoid a busy loop.
      if (woken === false && now - startedAt >= held / 2) {
        retryAt = undefined;
        continue;
      }
      // Wait on another node, which uses the index to detect events that occurred in the meantime.
      retryAt ??= Math.min(now + this.#pollDelay, this.#waitEnd);
      await sleep(Math.max(0, Math.min(backoff, retryAt - now)));
      if (now + backoff >= retryAt) {
        this.#pollDelay = Math.min(2 * this.#pollDelay, MAX_POLL_DELAY);
        return true;
      }
      backoff = Math.min(2 * backoff, MAX_BACKOFF);
    }
    return retryAt !== undefined;
  }
}

/** Returns true if an event occurred, false if the long poll ended without one, and undefined if it failed. */
function parseWoken({ problem, body }: Response): boolean | undefined {
  try {
    return problem ? undefined : JSON.parse(text(body)).woken;
  } catch {
    return undefined;
  }
}
