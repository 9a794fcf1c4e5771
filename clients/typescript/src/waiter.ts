// One call between its tries. Each try is a command of its own, so no node has one that it could send later.

import { type Cluster, duration, FIRST_PAUSE, fsmPath, LONGEST_PAUSE, type Response, sleep, text } from "./cluster.js";
import type { NotYet } from "./errors.js";

/** Milliseconds for which one node is asked to wake a waiter. */
const WAIT_SLICE = 20_000;
/** After so many a command is tried again although no node could wait for it. They double: each try is a write. */
const FIRST_BLIND_TRY = 250;
const LONGEST_BLIND_TRY = 4000;

export class Waiter {
  readonly #cluster: Cluster;
  readonly #fsm: string;
  readonly #until: number;
  #patience = FIRST_BLIND_TRY;

  constructor(cluster: Cluster, fsm: string, waitMs: number) {
    this.#cluster = cluster;
    this.#fsm = fsm;
    this.#until = performance.now() + waitMs;
  }

  /** Whether the command is worth another try before the time is up. */
  async woken({ topic, index }: NotYet, signal?: AbortSignal): Promise<boolean> {
    const path = `${fsmPath(this.#fsm)}/wait?topic=${encodeURIComponent(topic)}&index=${index}`;
    let pause = FIRST_PAUSE;
    /** When to try although no node has said so. */
    let due: number | undefined;
    for (let asked; (asked = performance.now()) < this.#until; ) {
      const held = Math.min(this.#until - asked, WAIT_SLICE);
      const [headers, deadline] = [{ "coracle-wait": duration(held) }, this.#cluster.deadline()];
      const woken = isWoken(await this.#cluster.send({ path, headers, deadline, held, signal }));
      const now = performance.now();
      signal?.throwIfAborted();
      if (woken || this.#cluster.isClosed) return true;
      if (woken === false && now - asked >= held / 2) {
        due = undefined;
        continue;
      }
      // By the index, another node knows what has happened meanwhile.
      due ??= Math.min(now + this.#patience, this.#until);
      await sleep(Math.max(0, Math.min(pause, due - now)));
      if (now + pause >= due) {
        this.#patience = Math.min(2 * this.#patience, LONGEST_BLIND_TRY);
        return true;
      }
      pause = Math.min(2 * pause, LONGEST_PAUSE);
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
