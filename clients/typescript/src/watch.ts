// The events of an fsm, from whichever node answers.

import { type Cluster, Exchange, FIRST_PAUSE, fsmPath, LONGEST_PAUSE, MAX_REPLY_BYTES, sleep } from "./cluster.js";
import { BadCall, errorOf, fromBase64, lost, type Problem, readProblem } from "./errors.js";
import { fromJson } from "./json.js";

/** A node that says nothing for so many milliseconds is gone. It sends a heartbeat every five seconds. */
const SILENCE = 12_000;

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
  /** Ends the watch, which then throws the signal's reason. */
  signal?: AbortSignal;
}

/** Events in their order, without a gap or a repeat. It waits for as long as no node answers. */
export class Watch<T = unknown> implements AsyncIterable<Event<T>> {
  readonly #cluster: Cluster;
  readonly #path: string;
  readonly #topics: string[];
  readonly #signal: AbortSignal | undefined;
  /** A heartbeat is `undefined`. */
  readonly #frames = this.#follow();
  #from: string[];
  #started: Promise<unknown> | undefined;
  #hasBegun = false;
  #isClosed = false;
  #pause = FIRST_PAUSE;
  #exchange: Exchange | undefined;

  /** Use `Fsm.watch`. */
  constructor(cluster: Cluster, fsm: string, { topics = [], after, index, signal }: WatchOptions) {
    if (after !== undefined && index !== undefined) {
      throw new BadCall("a watch begins at one place: give `after` or `index`", "bad-call");
    }
    this.#cluster = cluster;
    this.#path = `${fsmPath(fsm)}/watch?`;
    this.#topics = topics.map((it) => `topic=${encodeURIComponent(it)}`);
    this.#signal = signal;
    this.#from = index === undefined ? [] : [`index=${index}`];
    if (after !== undefined) this.#from = [`after=${encodeURIComponent(after)}`];
  }

  /** Begins now. Otherwise it begins when the first event is asked for. */
  async start(): Promise<this> {
    // The first frame is a heartbeat, which says where it begins.
    await (this.#started ??= this.#frames.next());
    return this;
  }

  /** Ends the iteration. Leaving the loop does that too. */
  close(): void {
    this.#isClosed = true;
    this.#exchange?.abort();
  }

  async *[Symbol.asyncIterator](): AsyncGenerator<Event<T>> {
    await this.start();
    for await (const event of this.#frames) if (event) yield event;
  }

  #goesOn(): boolean {
    this.#signal?.throwIfAborted();
    return !this.#isClosed && !this.#cluster.isClosed;
  }

  async *#follow(): AsyncGenerator<Event<T> | undefined> {
    const [cluster, deadline] = [this.#cluster, this.#cluster.deadline()];
    while (this.#goesOn()) {
      await cluster.discover(cluster.deadline());
      if (!this.#goesOn()) return;
      const path = this.#path + [...this.#topics, ...this.#from].join("&");
      const exchange = new Exchange(cluster, { path, deadline: cluster.deadline(), signal: this.#signal });
      this.#exchange = exchange;
      let problem;
      try {
        problem = yield* this.#read(exchange);
      } finally {
        exchange.abort();
      }
      if (!this.#goesOn()) return;
      if (!problem.retryable || (!this.#hasBegun && performance.now() >= deadline)) throw errorOf(problem);
      cluster.moveOn(exchange.endpoint);
      await sleep((this.#pause = Math.min(2 * this.#pause, LONGEST_PAUSE)));
    }
  }

  /** Reads one stream, and says why it has ended. */
  async *#read(exchange: Exchange): AsyncGenerator<Event<T> | undefined, Problem> {
    const broken = lost(`the stream of ${exchange.endpoint} broke off`);
    const opened = await exchange.open();
    if ("code" in opened) return opened;
    if (opened.status !== 200) return (await exchange.finish(opened)).problem ?? broken;
    const decoder = new TextDecoder();
    let [rest, last, isFirst] = ["", "", true];
    try {
      for await (const piece of opened.body) {
        // The time that the caller takes is not the node's silence.
        exchange.allow();
        const more = decoder.decode(piece, { stream: true });
        // A long frame is not searched again with each of its pieces.
        const frames = (last + more).includes("\n\n") ? (rest + more).split("\n\n") : [rest + more];
        [rest, last] = [frames.pop() ?? "", more.at(-1) ?? last];
        if (rest.length > MAX_REPLY_BYTES) break;
        for (const frame of frames) {
          if (!this.#goesOn()) return broken;
          const lines = frame.split("\n");
          const field = (name: string) => lines.find((it) => it.startsWith(name))?.slice(name.length);
          const [id, name, data = ""] = [field("id: "), field("event: "), field("data: ")];
          if (name === "problem") return readProblem(data);
          if (id === undefined) continue;
          const event = name === undefined ? readEvent<T>(data, this.#cluster.settings.bigInts) : undefined;
          if (event === null) return { code: "bad-reply", detail: `${exchange.endpoint} has sent no event` };
          // Every stream has a first frame, also one that always breaks off behind it.
          if (!isFirst) this.#pause = FIRST_PAUSE;
          [this.#from, this.#hasBegun, isFirst] = [[`after=${encodeURIComponent(id)}`], true, false];
          yield event;
        }
        exchange.allow(SILENCE);
      }
    } catch {
      // However it broke, it goes on from the last cursor.
    }
    return broken;
  }
}

function readEvent<T>(text: string, bigInts: boolean): Event<T> | null {
  try {
    const { topic, data, data_base64: encoded, index, time_ms: timeMs, cursor } = fromJson(text, bigInts);
    return { topic, data: encoded === undefined ? data : fromBase64(encoded), index, timeMs, cursor };
  } catch {
    return null;
  }
}
