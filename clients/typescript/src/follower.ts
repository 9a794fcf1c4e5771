// Reads an fsm's server-sent events from any available node, and resumes from the last cursor after a failure.

import { type Cluster, encodeUrlPart, INITIAL_BACKOFF, fsmPath, MAX_BACKOFF, sleep } from "./cluster.js";
import { BadCall, errorOf, fromBase64, noResponse, type Problem, readProblem } from "./errors.js";
import { Exchange, MAX_REPLY_BYTES } from "./exchange.js";
import { fromJson } from "./json.js";
import { LONG_TURN } from "./turns.js";
import type { Event, WatchOptions } from "./watch.js";

/** Milliseconds of silence after which a node is considered down. Nodes send a heartbeat every five seconds. */
const HEARTBEAT_TIMEOUT = 12_000;
/** Milliseconds of an outage before the first warning. An ordinary failover is shorter, and logs nothing. */
const FIRST_WARNING = 5000;
/** Milliseconds between two warnings about the same outage. */
const WARNING_INTERVAL = 60_000;

/** The state of one open event stream. */
interface Source {
  exchange: Exchange;
  chunks: AsyncIterator<Uint8Array>;
  decoder: InstanceType<typeof TextDecoder>;
  /** The incomplete frame received so far. `last` is the last character received. */
  rest: string;
  last: string;
  frames: number;
}

export class Follower<T> {
  /** The buffered events in reverse order, so that `pop` returns the next event. */
  ready: Event<T>[] = [];
  hasStarted = false;
  readonly #cluster: Cluster;
  readonly #fsm: string;
  readonly #path: string;
  readonly #topics: string[];
  readonly #signal: AbortSignal | undefined;
  readonly #maxOutage: number;
  #from: string[];
  #isClosed = false;
  #pause = INITIAL_BACKOFF;
  #exchange: Exchange | undefined;
  #source: Source | undefined;
  /** The reason why the stream ended. It is handled only after the buffered events have been consumed. */
  #problem: Problem | undefined;
  #step: Promise<void> | undefined;
  /** The total duration of the failed attempts in this outage, excluding time spent in the consumer. */
  #outage = 0;
  #warnAfter = FIRST_WARNING;
  /** The start time of the current connection attempt. Undefined while the stream is healthy. */
  #attemptStart: number | undefined;

  constructor(cluster: Cluster, fsm: string, options: WatchOptions) {
    checkSelection(options);
    const { topics = [], prefixes = [], after, index, patienceMs, signal } = options;
    if (after !== undefined && index !== undefined) {
      throw new BadCall("a watch accepts `after` or `index`, but not both", "bad-call");
    }
    this.#maxOutage = patienceMs ?? Infinity;
    if (!(this.#maxOutage > 0)) throw new BadCall(`patienceMs is ${patienceMs}; expected a number above 0`, "bad-call");
    this.#cluster = cluster;
    this.#fsm = fsm;
    this.#path = `${fsmPath(fsm)}/watch?`;
    this.#topics = topics.map((topic) => `topic=${encodeUrlPart(topic)}`);
    this.#topics.push(...prefixes.map((prefix) => `prefix=${encodeUrlPart(prefix)}`));
    this.#signal = signal;
    this.#from = index === undefined ? [] : [`index=${index}`];
    if (after !== undefined) this.#from = [`after=${encodeUrlPart(after)}`];
  }

  isActive(): boolean {
    this.#signal?.throwIfAborted();
    return !this.#isClosed && !this.#cluster.isClosed;
  }

  close(): void {
    [this.#isClosed, this.ready] = [true, []];
    this.#disconnect();
  }

  /** Opens a stream, or reads its next chunk. Must be called only while `ready` is empty. */
  step(): Promise<void> {
    this.#step ??= (this.#source ? this.#read(this.#source) : this.#open()).finally(() => (this.#step = undefined));
    return this.#step;
  }

  #disconnect(): void {
    this.#exchange?.abort();
    this.#source = undefined;
  }

  #fail(problem: Problem): void {
    this.#disconnect();
    // The watch only gave up its browser connection, so it reconnects to the same node.
    if (this.#exchange?.isPreempted && this.hasStarted && problem.retryable) return this.#setServed();
    this.#problem = problem;
    if (this.#attemptStart !== undefined) this.#outage += performance.now() - this.#attemptStart;
  }

  /** Throws if the problem is not retryable or the outage exceeds its limit. Logs a warning about a long outage. */
  #check(problem: Problem): void {
    if (!problem.retryable) throw errorOf(problem);
    if (this.#outage >= this.#limit()) {
      this.#resetOutage();
      const detail = `no node has served the watch for ${this.#limit() / 1000} s: ${problem.detail}`;
      throw errorOf({ ...problem, detail });
    }
    if (this.hasStarted && this.#outage >= this.#warnAfter) {
      this.#warnAfter = this.#outage + WARNING_INTERVAL;
      const seconds = Math.floor(this.#outage / 1000);
      console.warn(`no node has served the watch of ${this.#fsm} for ${seconds} s, still trying: ${problem.detail}`);
    }
  }

  #limit(): number {
    return this.hasStarted ? this.#maxOutage : this.#cluster.settings.timeoutMs;
  }

  #resetOutage(): void {
    [this.#outage, this.#warnAfter] = [0, FIRST_WARNING];
  }

  async #open(): Promise<void> {
    const [cluster, signal] = [this.#cluster, this.#signal];
    if (this.#problem) this.#check(this.#problem);
    this.#attemptStart = performance.now();
    const left = this.#limit() - this.#outage;
    const deadline = this.#attemptStart + left;
    if (this.#problem && this.#exchange) {
      [this.#problem, this.#pause] = [undefined, Math.min(2 * this.#pause, MAX_BACKOFF)];
      cluster.failOver(this.#exchange.endpoint);
      await sleep(Math.min(this.#pause, left));
    }
    await cluster.discover(deadline, signal);
    if (!this.isActive()) return;
    const path = this.#path + [...this.#topics, ...this.#from].join("&");
    const attempt = { path, fsm: this.#fsm, deadline, signal, isWatch: true, isUrgent: !this.hasStarted };
    const exchange = new Exchange(cluster, attempt);
    this.#exchange = exchange;
    const opened = await exchange.open();
    if ("code" in opened) return this.#fail(opened);
    if (opened.status !== 200) {
      return this.#fail((await exchange.finish(opened)).problem ?? interruptedStream(exchange));
    }
    // An idle watch must not keep the process alive. During a read, the heartbeat timer does so.
    opened.unref?.();
    const chunks = opened.body[Symbol.asyncIterator]();
    this.#source = { exchange, chunks, decoder: new TextDecoder(), rest: "", last: "", frames: 0 };
  }

  async #read(source: Source): Promise<void> {
    const { exchange } = source;
    // Until the first frame arrives, the attempt's timeout applies.
    if (source.frames > 0) exchange.setTimer(HEARTBEAT_TIMEOUT);
    // The kind of error does not matter, because the watch always resumes from the last cursor.
    const read = await source.chunks.next().catch(() => undefined);
    if (read?.done !== false) return this.#fail(interruptedStream(exchange));
    const [more, before] = [source.decoder.decode(read.value, { stream: true }), source.frames];
    // Search only the new chunk for a frame boundary, to avoid rescanning a long frame.
    const frames = (source.last + more).includes("\n\n") ? (source.rest + more).split("\n\n") : [source.rest + more];
    [source.rest, source.last] = [frames.pop() ?? "", more.at(-1) ?? source.last];
    let problem = source.rest.length > MAX_REPLY_BYTES ? interruptedStream(exchange) : undefined;
    for (const frame of frames) problem ??= this.#handleFrame(source, frame);
    this.ready.reverse();
    if (problem) return this.#fail(problem);
    if (source.frames === 0) return;
    // Stop the heartbeat timer, so that a slow consumer is not mistaken for a silent node.
    exchange.setTimer();
    // Extend the turn on a browser connection until at least one event has arrived, however large.
    if (before <= 1) exchange.renewTurn(source.frames === 1 && source.rest ? LONG_TURN : 0);
  }

  #handleFrame(source: Source, frame: string): Problem | undefined {
    const lines = frame.split("\n");
    const field = (name: string) => lines.find((line) => line.startsWith(name))?.slice(name.length);
    const [id, name, data = ""] = [field("id: "), field("event: "), field("data: ")];
    if (name === "problem") return readProblem(data);
    if (id === undefined) return undefined;
    if (name === undefined) {
      const event = readEvent<T>(data, this.#cluster.settings.bigInts);
      if (!event) return { code: "bad-reply", detail: `${source.exchange.endpoint} sent an invalid event` };
      this.ready.push(event);
    }
    // After a reconnect, only a second frame ends the outage, because a stream may always fail after its first.
    if (source.frames++ > 0 || !this.hasStarted) this.#setServed();
    [this.#from, this.hasStarted] = [[`after=${encodeUrlPart(id)}`], true];
    return undefined;
  }

  #setServed(): void {
    [this.#pause, this.#attemptStart] = [INITIAL_BACKOFF, undefined];
    this.#resetOutage();
  }
}

/** Refuses a selection that is malformed or empty, because a node would send all events for it. */
function checkSelection({ topics, prefixes }: WatchOptions): void {
  const lists = [topics, prefixes].filter((list) => list !== undefined);
  if (!lists.every((list) => Array.isArray(list) && list.every((item) => typeof item === "string"))) {
    throw new BadCall("`topics` and `prefixes` must be arrays of strings", "bad-call");
  }
  if (topics?.includes("")) {
    throw new BadCall("a topic is empty; name a topic, or omit the topics to watch all events", "bad-call");
  }
  if (lists.length > 0 && lists.every((list) => list.length === 0)) {
    throw new BadCall("the selection is empty; omit `topics` and `prefixes` to watch all events", "bad-call");
  }
}

function interruptedStream({ endpoint }: Exchange): Problem {
  return noResponse(`the event stream from ${endpoint} was interrupted`);
}

function readEvent<T>(text: string, bigInts: boolean | undefined): Event<T> | undefined {
  try {
    const { topic, data, data_base64: encoded, index, time_ms: timeMs, cursor } = fromJson(text, bigInts);
    return { topic, data: encoded === undefined ? data : fromBase64(encoded), index, timeMs, cursor };
  } catch {
    return undefined;
  }
}
