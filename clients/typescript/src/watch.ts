// The public API for watching the events of an fsm.

import type { Cluster } from "./cluster.js";
import { Follower } from "./follower.js";

export interface Event<T = unknown> {
  topic: string;
  /** The parsed JSON data, or the raw bytes if the data is not JSON. */
  data: T;
  index: number;
  timeMs: number;
  cursor: string;
}

export interface WatchOptions {
  /** Selects the events whose topic starts with one of these prefixes. */
  topics?: readonly string[];
  /** Starts after the event with this cursor. */
  after?: string;
  /** Starts after this log index, for example the index returned by `queryAt`. */
  index?: number;
  /**
   * Throws `NotApplied` if no node serves the watch for this long. The watch resumes when you read it again.
   * By default there is no limit: the watch keeps trying, and reports the outage through `console.warn`.
   */
  patienceMs?: number;
  /** Ends the watch, which then throws the signal's reason. */
  signal?: AbortSignal;
}

/** Closes a watch that is garbage-collected, to free its resources on the node. */
const finalizer =
  globalThis.FinalizationRegistry && new FinalizationRegistry<Follower<unknown>>((follower) => follower.close());

/** An ordered stream of events, without gaps or duplicates. */
export class Watch<T = unknown> implements AsyncIterable<Event<T>> {
  readonly #follower: Follower<T>;

  /** Use `Fsm.watch`. */
  constructor(cluster: Cluster, fsm: string, options: WatchOptions) {
    this.#follower = new Follower(cluster, fsm, options);
    finalizer?.register(this, this.#follower);
  }

  /** Starts the watch now. Otherwise the watch starts when the first event is requested. */
  async start(): Promise<this> {
    // The first frame is a heartbeat that contains the starting cursor.
    while (!this.#follower.hasStarted && this.#follower.isActive()) await this.#follower.step();
    return this;
  }

  /** Ends the iteration. Leaving the loop does that too. */
  close(): void {
    this.#follower.close();
  }

  [Symbol.asyncIterator](): AsyncGenerator<Event<T>> {
    const events = this.#events();
    const [leave, fail] = [events.return.bind(events), events.throw.bind(events)];
    // Close the watch immediately. A generator would defer `return` and `throw` until the next event arrives.
    events.return = (value) => (this.close(), leave(value));
    events.throw = (error) => (this.close(), fail(error));
    return events;
  }

  async *#events(): AsyncGenerator<Event<T>> {
    while (this.#follower.isActive()) {
      const event = this.#follower.ready.pop();
      if (event) yield event;
      else await this.#follower.step();
    }
  }
}
