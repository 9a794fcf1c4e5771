// Reads the server-sent events of an fsm from whichever node answers, and knows where to go on.

import { type Cluster, escaped, FIRST_PAUSE, fsmPath, LONGEST_PAUSE, sleep } from "./cluster.js";
import { BadCall, errorOf, fromBase64, lost, type Problem, readProblem } from "./errors.js";
import { Exchange, MAX_REPLY_BYTES } from "./exchange.js";
import { fromJson } from "./json.js";
import { LONG_TURN } from "./turns.js";
import type { Event, WatchOptions } from "./watch.js";

/** A node that says nothing for so many milliseconds is gone. It sends a heartbeat every five seconds. */
const HEARTBEAT_TIMEOUT = 12_000;
/** Milliseconds of an outage before the first warning. An ordinary failover is shorter, and logs nothing. */
const FIRST_WARNING = 5000;
/** Milliseconds between two warnings about the same outage. */
const WARNING_INTERVAL = 60_000;

/** One stream. */
interface Source {
  exchange: Exchange;
  pieces: AsyncIterator<Uint8Array>;
  decoder: InstanceType<typeof TextDecoder>;
  /** A frame that is not whole yet, and its last letter. */
  rest: string;
  last: string;
  frames: number;
}

export class Follower<T> {
  /** The events that have come, the next one last. */
  ready: Event<T>[] = [];
  hasBegun = false;
  readonly #cluster: Cluster;
  readonly #fsm: string;
  readonly #path: string;
  readonly #topics: string[];
  readonly #signal: AbortSignal | undefined;
  readonly #patience: number;
  #from: string[];
  #isClosed = false;
  #pause = FIRST_PAUSE;
  #exchange: Exchange | undefined;
  #source: Source | undefined;
  /** Why the stream has ended. It counts when the events before it are taken. */
  #problem: Problem | undefined;
  #step: Promise<void> | undefined;
  /** The time for which attempts have failed. The time that the consumer takes does not count. */
  #outage = 0;
  #warnAfter = FIRST_WARNING;
  /** When the present attempt began, unless all is well. */
  #asked: number | undefined;

  constructor(cluster: Cluster, fsm: string, { topics = [], after, index, patienceMs, signal }: WatchOptions) {
    if (after !== undefined && index !== undefined) {
      throw new BadCall("a watch accepts `after` or `index`, but not both", "bad-call");
    }
    this.#patience = patienceMs ?? Infinity;
    if (!(this.#patience > 0)) throw new BadCall(`patienceMs is ${patienceMs}; expected a number above 0`, "bad-call");
    this.#cluster = cluster;
    this.#fsm = fsm;
    this.#path = `${fsmPath(fsm)}/watch?`;
    this.#topics = topics.map((it) => `topic=${escaped(it)}`);
    this.#signal = signal;
    this.#from = index === undefined ? [] : [`index=${index}`];
    if (after !== undefined) this.#from = [`after=${escaped(after)}`];
  }

  goesOn(): boolean {
    this.#signal?.throwIfAborted();
    return !this.#isClosed && !this.#cluster.isClosed;
  }

  close(): void {
    [this.#isClosed, this.ready] = [true, []];
    this.#hangUp();
  }

  /** Opens a stream, or reads a piece of it. Only while no event is ready. */
  step(): Promise<void> {
    this.#step ??= (this.#source ? this.#read(this.#source) : this.#open()).finally(() => (this.#step = undefined));
    return this.#step;
  }

  #hangUp(): void {
    this.#exchange?.abort();
    this.#source = undefined;
  }

  #fail(problem: Problem): void {
    this.#hangUp();
    // Its turn was over, and it goes on at the same node.
    if (this.#exchange?.isCut && this.hasBegun && problem.retryable) return this.#setServed();
    this.#problem = problem;
    if (this.#asked !== undefined) this.#outage += performance.now() - this.#asked;
  }

  /** Throws what no other node would say otherwise, or if none has served it for too long. */
  #check(problem: Problem): void {
    if (!problem.retryable) throw errorOf(problem);
    if (this.#outage >= this.#limit()) {
      this.#resetOutage();
      const detail = `no node has served the watch for ${this.#limit() / 1000} s: ${problem.detail}`;
      throw errorOf({ ...problem, detail });
    }
    if (this.hasBegun && this.#outage >= this.#warnAfter) {
      this.#warnAfter = this.#outage + WARNING_INTERVAL;
      const seconds = Math.floor(this.#outage / 1000);
      console.warn(`no node has served the watch of ${this.#fsm} for ${seconds} s, still trying: ${problem.detail}`);
    }
  }

  #limit(): number {
    return this.hasBegun ? this.#patience : this.#cluster.settings.timeoutMs;
  }

  #resetOutage(): void {
    [this.#outage, this.#warnAfter] = [0, FIRST_WARNING];
  }

  async #open(): Promise<void> {
    const [cluster, signal] = [this.#cluster, this.#signal];
    if (this.#problem) this.#check(this.#problem);
    this.#asked = performance.now();
    const left = this.#limit() - this.#outage;
    const deadline = this.#asked + left;
    if (this.#problem && this.#exchange) {
      [this.#problem, this.#pause] = [undefined, Math.min(2 * this.#pause, LONGEST_PAUSE)];
      cluster.moveOn(this.#exchange.endpoint);
      await sleep(Math.min(this.#pause, left));
    }
    await cluster.discover(deadline, signal);
    if (!this.goesOn()) return;
    const path = this.#path + [...this.#topics, ...this.#from].join("&");
    const attempt = { path, fsm: this.#fsm, deadline, signal, isWatch: true, isUrgent: !this.hasBegun };
    const exchange = new Exchange(cluster, attempt);
    this.#exchange = exchange;
    const opened = await exchange.open();
    if ("code" in opened) return this.#fail(opened);
    if (opened.status !== 200) return this.#fail((await exchange.finish(opened)).problem ?? broken(exchange));
    // While somebody waits for an event, the timer of the silence keeps the process alive.
    opened.unref?.();
    const pieces = opened.body[Symbol.asyncIterator]();
    this.#source = { exchange, pieces, decoder: new TextDecoder(), rest: "", last: "", frames: 0 };
  }

  async #read(source: Source): Promise<void> {
    const { exchange } = source;
    // Until the first frame it has the time of an attempt.
    if (source.frames > 0) exchange.allow(HEARTBEAT_TIMEOUT);
    // However it broke, it goes on from the last cursor.
    const read = await source.pieces.next().catch(() => undefined);
    if (read?.done !== false) return this.#fail(broken(exchange));
    const [more, before] = [source.decoder.decode(read.value, { stream: true }), source.frames];
    // A long frame is not searched again with each of its pieces.
    const frames = (source.last + more).includes("\n\n") ? (source.rest + more).split("\n\n") : [source.rest + more];
    [source.rest, source.last] = [frames.pop() ?? "", more.at(-1) ?? source.last];
    let problem = source.rest.length > MAX_REPLY_BYTES ? broken(exchange) : undefined;
    for (const frame of frames) problem ??= this.#take(source, frame);
    this.ready.reverse();
    if (problem) return this.#fail(problem);
    if (source.frames === 0) return;
    // The time that the consumer takes is not the node's silence.
    exchange.allow();
    // A turn has to be enough for one event, however large.
    if (before <= 1) exchange.renewTurn(source.frames === 1 && source.rest ? LONG_TURN : 0);
  }

  #take(source: Source, frame: string): Problem | undefined {
    const lines = frame.split("\n");
    const field = (name: string) => lines.find((it) => it.startsWith(name))?.slice(name.length);
    const [id, name, data = ""] = [field("id: "), field("event: "), field("data: ")];
    if (name === "problem") return readProblem(data);
    if (id === undefined) return undefined;
    if (name === undefined) {
      const event = readEvent<T>(data, this.#cluster.settings.bigInts);
      if (!event) return { code: "bad-reply", detail: `${source.exchange.endpoint} sent an invalid event` };
      this.ready.push(event);
    }
    // Every stream has a first frame, also one that always breaks off behind it.
    if (source.frames++ > 0 || !this.hasBegun) this.#setServed();
    [this.#from, this.hasBegun] = [[`after=${escaped(id)}`], true];
    return undefined;
  }

  #setServed(): void {
    [this.#pause, this.#asked] = [FIRST_PAUSE, undefined];
    this.#resetOutage();
  }
}

function broken({ endpoint }: Exchange): Problem {
  return lost(`the event stream from ${endpoint} was interrupted`);
}

function readEvent<T>(text: string, bigInts: boolean | undefined): Event<T> | undefined {
  try {
    const { topic, data, data_base64: encoded, index, time_ms: timeMs, cursor } = fromJson(text, bigInts);
    return { topic, data: encoded === undefined ? data : fromBase64(encoded), index, timeMs, cursor };
  } catch {
    return undefined;
  }
}
