// The events of an fsm, from whichever node answers.

import { type Cluster, Exchange, FIRST_PAUSE, fsmPath, LONGEST_PAUSE, sleep } from "./cluster.js";
import { BadCall, errorOf, fromBase64, lost, type Problem, readProblem } from "./errors.js";

/** A node that says nothing for so many milliseconds is gone. It sends a heartbeat every five seconds. */
const SILENCE = 12_000;
const MAX_FRAME_LENGTH = 32 << 20;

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
    let rest = "";
    try {
      for await (const piece of opened.body) {
        // The time that the caller takes is not the node's silence.
        exchange.allow();
        const frames = (rest + decoder.decode(piece, { stream: true })).split("\n\n");
        rest = frames.pop() ?? "";
        if (rest.length > MAX_FRAME_LENGTH) break;
        for (const frame of frames) {
          if (!this.#goesOn()) return broken;
          const lines = frame.split("\n");
          const field = (name: string) => lines.find((it) => it.startsWith(name))?.slice(name.length);
          const [id, name, data = ""] = [field("id: "), field("event: "), field("data: ")];
          if (name === "problem") return readProblem(data);
          if (id === undefined) continue;
          const event = name === undefined ? readEvent<T>(data) : undefined;
          [this.#from, this.#hasBegun, this.#pause] = [[`after=${encodeURIComponent(id)}`], true, FIRST_PAUSE];
          yield event;
        }
        exchange.allow(SILENCE);
      }
    } catch (error) {
      if (error instanceof SyntaxError) return { code: "bad-reply", detail: `${exchange.endpoint} has sent no event` };
    }
    return broken;
  }
}

function readEvent<T>(text: string): Event<T> {
  const { topic, data, data_base64: encoded, index, time_ms: timeMs, cursor } = JSON.parse(text);
  return { topic, data: encoded === undefined ? data : fromBase64(encoded), index, timeMs, cursor };
}
