// The events of an fsm, as a program sees them.

import type { Cluster } from "./cluster.js";
import { Follower } from "./follower.js";

export interface Event<T = unknown> {
  topic: string;
  /** A JSON value, or bytes if the machine gave something else. */
  data: T;
  index: number;
  timeMs: number;
  cursor: string;
}

export interface WatchOptions {
  /** Only events whose topics begin with one of these. */
  topics?: readonly string[];
  /** Begins behind the event with this cursor. */
  after?: string;
  /** Begins behind what a query with this index has seen. */
  index?: number;
  /**
   * Throws `NotApplied` if no node serves the watch for this long. The watch resumes when you read it again.
   * By default there is no limit: the watch keeps trying, and reports the outage through `console.warn`.
   */
  patienceMs?: number;
  /** Ends the watch, which then throws the signal's reason. */
  signal?: AbortSignal;
}

/** A watch that is dropped must not keep its place on the node. */
const dropped = globalThis.FinalizationRegistry && new FinalizationRegistry<Follower<unknown>>((it) => it.close());

/** Events in their order, without a gap or a repeat. */
export class Watch<T = unknown> implements AsyncIterable<Event<T>> {
  readonly #follower: Follower<T>;

  /** Use `Fsm.watch`. */
  constructor(cluster: Cluster, fsm: string, options: WatchOptions) {
    this.#follower = new Follower(cluster, fsm, options);
    dropped?.register(this, this.#follower);
  }

  /** Begins now. Otherwise it begins when the first event is asked for. */
  async start(): Promise<this> {
    // The first frame is a heartbeat, which says where it begins.
    while (!this.#follower.hasBegun && this.#follower.goesOn()) await this.#follower.step();
    return this;
  }

  /** Ends the iteration. Leaving the loop does that too. */
  close(): void {
    this.#follower.close();
  }

  [Symbol.asyncIterator](): AsyncGenerator<Event<T>> {
    const events = this.#events();
    const [leave, fail] = [events.return.bind(events), events.throw.bind(events)];
    // A generator would put these off until the event has come for which it waits.
    events.return = (value) => (this.close(), leave(value));
    events.throw = (error) => (this.close(), fail(error));
    return events;
  }

  async *#events(): AsyncGenerator<Event<T>> {
    while (this.#follower.goesOn()) {
      const event = this.#follower.ready.pop();
      if (event) yield event;
      else await this.#follower.step();
    }
  }
}
