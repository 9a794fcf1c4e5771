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
  readonly #until: number;
  #pollDelay = INITIAL_POLL_DELAY;

  constructor(cluster: Cluster, fsm: string, waitMs: number) {
    this.#cluster = cluster;
    this.#fsm = fsm;
    this.#until = performance.now() + waitMs;
  }

  /** Retries `call` until it no longer throws `NotYet` or the wait time expires. */
  async run<T>(call: (deadline: number) => Promise<T>, signal?: AbortSignal): Promise<T> {
    for (;;) {
      try {
        return await call(this.#cluster.deadline(this.#until));
      } catch (error) {
        if (!(error instanceof NotYet && (await this.#waitForEvent(error, signal)))) throw error;
      }
    }
  }

  /** Waits for an event on the topic, and returns whether the call should be retried. */
  async #waitForEvent({ topic, index }: NotYet, signal?: AbortSignal): Promise<boolean> {
    const path = `${fsmPath(this.#fsm)}/wait?topic=${encodeUrlPart(topic)}&index=${index}`;
    let pause = INITIAL_BACKOFF;
    /** The time at which to retry even without a notification. */
    let due: number | undefined;
    for (let startedAt; (startedAt = performance.now()) < this.#until; ) {
      const deadline = this.#until + this.#cluster.settings.timeoutMs;
      const response = await this.#cluster.send({ path, fsm: this.#fsm, deadline, until: this.#until, signal });
      const [woken, { held, isPreempted }, now] = [isWoken(response), response.exchange, performance.now()];
      signal?.throwIfAborted();
      if (woken || this.#cluster.isClosed) return true;
      if (now >= deadline) return false;
      if (isPreempted) {
        // An event may have occurred while the request had no browser connection.
        if (now >= this.#until) return true;
        continue;
      }
      if (woken === false && now - startedAt >= held / 2) {
        due = undefined;
        continue;
      }
      // Wait on another node, which uses the index to detect events that occurred in the meantime.
      due ??= Math.min(now + this.#pollDelay, this.#until);
      await sleep(Math.max(0, Math.min(pause, due - now)));
      if (now + pause >= due) {
        this.#pollDelay = Math.min(2 * this.#pollDelay, MAX_POLL_DELAY);
        return true;
      }
      pause = Math.min(2 * pause, MAX_BACKOFF);
    }
    return due !== undefined;
  }
}

function isWoken({ problem, body }: Response): boolean | undefined {
  try {
    return problem ? undefined : JSON.parse(text(body)).woken;
  } catch {
    return undefined;
  }
}
