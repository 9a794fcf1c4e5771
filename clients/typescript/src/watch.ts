// The public API for watching the events of an fsm.

import type { Cluster } from "./cluster.js";
import { Follower } from "./follower.js";
import { checkOptions, type OptionNames } from "./options.js";
import { trackStart } from "./starting.js";

export interface Event<T = unknown> {
  topic: string;
  /** The parsed JSON data, or the raw bytes if the data is not JSON. */
  data: T;
  index: number;
  timeMs: number;
  cursor: string;
}

export interface WatchOptions {
  /**
   * Selects the events on these topics and on those that follow them after a `/`. A topic that does not end in a letter
   * or digit, such as `key/`, is a prefix. To watch all events, omit `topics` and `prefixes`: an empty selection or an
   * empty topic is an error.
   */
  topics?: readonly string[];
  /** Also selects the events whose topic starts with one of these prefixes. */
  prefixes?: readonly string[];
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

const WATCH_OPTIONS: OptionNames<WatchOptions> = {
  topics: true,
  prefixes: true,
  after: true,
  index: true,
  patienceMs: true,
  signal: true,
};

/** Closes a watch that is garbage-collected, to free its resources on the node. */
const finalizer =
  globalThis.FinalizationRegistry && new FinalizationRegistry<Follower<unknown>>((follower) => follower.close());

/** The state that a `StartingWatch` shares with the `Watch` to which it resolves. */
interface Subscription<T> {
  follower: Follower<T>;
  /** The start of a watch that begins now. Its failure is final, because a later start would miss events. */
  started?: Promise<void>;
}

async function begin(follower: Follower<unknown>): Promise<void> {
  // The first frame is a heartbeat that contains the starting cursor.
  while (!follower.hasStarted && follower.isActive()) await follower.step();
}

export function startWatch<T>(cluster: Cluster, fsm: string, options: WatchOptions): StartingWatch<T> {
  checkOptions("a watch", options, WATCH_OPTIONS);
  const subscription: Subscription<T> = { follower: new Follower(cluster, fsm, options) };
  finalizer?.register(subscription, subscription.follower);
  // A watch with a given position misses nothing, however late it connects.
  if (options.after === undefined && options.index === undefined) {
    trackStart(cluster, fsm, (subscription.started = begin(subscription.follower)));
  }
  return new StartingWatch(subscription);
}

/** An ordered stream of events, without gaps or duplicates. */
export class Watch<T = unknown> implements AsyncIterable<Event<T>> {
  readonly #subscription: Subscription<T>;

  /** Use `Fsm.watch`. */
  constructor(subscription: Subscription<T>) {
    this.#subscription = subscription;
  }

  /** Resolves when the watch is established. */
  async start(): Promise<Watch<T>> {
    await (this.#subscription.started ?? begin(this.#subscription.follower));
    return new Watch(this.#subscription);
  }

  /** Ends the iteration. Leaving the loop does that too. */
  close(): void {
    this.#subscription.follower.close();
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
    const { follower, started } = this.#subscription;
    if (follower.isActive()) await started;
    while (follower.isActive()) {
      const event = follower.ready.pop();
      if (event) yield event;
      else await follower.step();
    }
  }
}

/** A watch that can be read at once, or awaited until it is established. */
export class StartingWatch<T = unknown> extends Watch<T> implements PromiseLike<Watch<T>> {
  then<A = Watch<T>, B = never>(
    onStarted?: ((watch: Watch<T>) => A | PromiseLike<A>) | null,
    onFailed?: ((error: unknown) => B | PromiseLike<B>) | null,
  ): Promise<A | B> {
    return this.start().then(onStarted, onFailed);
  }
}
