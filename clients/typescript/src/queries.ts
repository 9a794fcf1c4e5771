// Sends the concurrent queries of one fsm in batches. A batch leaves only after all its queries were called, so each
// answer is as fresh as it would be alone. A batch gets one attempt, and retries use requests of their own.

import { type Cluster, fsmPath } from "./cluster.js";
import { errorOf, fromBase64, readProblem } from "./errors.js";
import { type Attempt, text } from "./exchange.js";
import { type Applied, applied, MAX_BATCH_BYTES, nextTurn } from "./lane.js";
import { onAbort } from "./signals.js";

/** Batching begins when this many queries are in flight in requests of their own. */
const MAX_LONE_QUERIES = 2;
/** One thread of a node answers a batch, so several small batches finish sooner than a large one. */
const MAX_BATCH_QUERIES = 16;
/** The maximum number of queued queries. Further queries are sent individually. */
const MAX_QUEUED = 4096;
/** The next batch waits at most this long for the previous one, so that a slow query delays only its own batch. */
const MAX_DELAY_MS = 5;
/**
 * If a node answers fewer queries of a batch than this, the queries are slow or being forwarded, and the remainder is
 * faster in separate requests.
 */
const MIN_BATCH_ANSWERS = 5;
/** Batching pauses this long after a batch has failed. A node of an earlier release accepts no batches. */
const PAUSE_MS = 1000;

export interface Query {
  method: string;
  args: string;
  consistency: string;
  minIndex?: number;
  deadline: number;
  signal?: AbortSignal;
}

interface Job {
  query: Query;
  /** Without an answer, the caller repeats the query in a request of its own. */
  resolve(answer?: Applied): void;
  reject(error: unknown): void;
  /** Tells the batch in flight that the caller has given up. */
  leave?: () => void;
}

const encoder = new TextEncoder();

/** Returns an upper bound for the bytes of a query's line. */
const lineBytes = ({ method, args }: Query): number => method.length + 3 * args.length + " \n".length;

export class Queries {
  readonly #cluster: Cluster;
  readonly #fsm: string;
  #queue: Job[] = [];
  #loneQueries = 0;
  #isDraining = false;
  #pausedUntil = 0;

  constructor(cluster: Cluster, fsm: string) {
    this.#cluster = cluster;
    this.#fsm = fsm;
  }

  async execute(query: Query): Promise<Applied> {
    if (this.#shouldBatch(query)) return (await this.#sendInBatch(query)) ?? this.#sendAlone(query);
    this.#loneQueries++;
    try {
      return await this.#sendAlone(query);
    } finally {
      this.#loneQueries--;
    }
  }

  #shouldBatch(query: Query): boolean {
    if (!this.#isDraining && this.#loneQueries < MAX_LONE_QUERIES) return false;
    // A query that waits for an index is not batched, because it would delay the other queries.
    if (query.minIndex !== undefined || lineBytes(query) > MAX_BATCH_BYTES) return false;
    return this.#queue.length < MAX_QUEUED && performance.now() >= this.#pausedUntil;
  }

  #attempt({ consistency, minIndex, deadline, signal }: Query, route: string, type: string, body: string): Attempt {
    // The `/call` route also accepts commands, but rejects them if a consistency is set.
    const headers: Record<string, string> = { "content-type": type, "coracle-consistency": consistency };
    if (minIndex !== undefined) headers["coracle-min-index"] = `${minIndex}`;
    // Route to the fsm's leader, except for a stale query, which must work without one.
    const fsm = consistency === "stale" ? undefined : this.#fsm;
    return { path: fsmPath(this.#fsm) + route, fsm, body: encoder.encode(body), headers, signal, deadline };
  }

  async #sendAlone(query: Query): Promise<Applied> {
    const attempt = this.#attempt(query, `/call/${query.method}`, "application/json", query.args);
    return applied(await this.#cluster.sendWithRetries(attempt));
  }

  #sendInBatch(query: Query): Promise<Applied | undefined> {
    const { signal } = query;
    let stopListening: (() => void) | undefined;
    const answer = new Promise<Applied | undefined>((resolve, reject) => {
      signal?.throwIfAborted();
      const job: Job = { query, resolve, reject };
      const giveUp = () => {
        reject(signal?.reason);
        job.leave?.();
      };
      stopListening = signal && onAbort(signal, giveUp);
      this.#queue.push(job);
      void this.#drain();
    });
    return stopListening ? answer.finally(stopListening) : answer;
  }

  async #drain(): Promise<void> {
    if (this.#isDraining) return;
    this.#isDraining = true;
    // Yield to the event loop, so that concurrent callers and those just answered can join the batch.
    for (await nextTurn(); this.#queue.length > 0; await nextTurn()) {
      const sent = batchesOf(this.#queue.splice(0)).map((batch) => this.#runBatch(batch));
      let timer: ReturnType<typeof setTimeout> | undefined;
      await Promise.race([...sent, new Promise((resolve) => (timer = setTimeout(resolve, MAX_DELAY_MS)))]);
      clearTimeout(timer);
    }
    this.#isDraining = false;
  }

  async #runBatch(batch: Job[]): Promise<void> {
    // Abort the request once all callers have aborted, so that callers with short timeouts leave a hung node.
    const controller = new AbortController();
    let waiting = batch.length;
    for (const job of batch) job.leave = () => void (--waiting === 0 && controller.abort());
    // Errors can be ignored here, because each query is then retried individually.
    const answered = await this.#send(batch, controller.signal).catch(() => 0);
    if (answered === 0 && waiting > 0) this.#pausedUntil = performance.now() + PAUSE_MS;
    const rest = batch.slice(answered);
    if (answered < MIN_BATCH_ANSWERS) {
      for (const job of rest) job.resolve();
    } else if (rest.length > 0) {
      this.#queue.unshift(...rest);
      void this.#drain();
    }
  }

  /** Returns the number of queries that were answered. */
  async #send(batch: Job[], signal: AbortSignal): Promise<number> {
    const deadline = Math.min(...batch.map(({ query }) => query.deadline));
    const lines = batch.map(({ query }) => `${query.method} ${query.args}\n`).join("");
    const attempt = this.#attempt({ ...batch[0].query, deadline, signal }, "/queries", "application/x-ndjson", lines);
    await this.#cluster.discover(deadline, signal);
    const { problem, header, body, exchange } = await this.#cluster.send({ ...attempt, replies: batch.length });
    if (problem) return 0;
    this.#cluster.recordLeader(attempt.fsm, Number(header("coracle-leader")), exchange.endpoint);
    return deliver(batch, text(body).split("\n"));
  }
}

/** Groups the jobs that still have callers by their consistency, within the limits of a batch. */
function batchesOf(jobs: Job[]): Job[][] {
  const batches: Job[][] = [];
  const open = new Map<string, { jobs: Job[]; bytes: number }>();
  for (const job of jobs) {
    if (job.query.signal?.aborted) continue;
    const bytes = lineBytes(job.query);
    let batch = open.get(job.query.consistency);
    if (!batch || batch.jobs.length === MAX_BATCH_QUERIES || batch.bytes + bytes > MAX_BATCH_BYTES) {
      open.set(job.query.consistency, (batch = { jobs: [], bytes: 0 }));
      batches.push(batch.jobs);
    }
    batch.jobs.push(job);
    batch.bytes += bytes;
  }
  return batches;
}

/** Settles the jobs that a response answers, and returns their number. Throws if a line is not JSON. */
function deliver(batch: Job[], lines: string[]): number {
  for (const [at, job] of batch.entries()) {
    const { line, index = 0, reply = "", reply_base64: bytes, problem: document } = JSON.parse(lines[at]);
    const problem = document && readProblem(JSON.stringify(document));
    if (line !== at + 1 || problem?.retryable) return at;
    if (problem) job.reject(errorOf(problem));
    else job.resolve({ reply: bytes ? fromBase64(bytes) : encoder.encode(reply), index });
  }
  return batch.length;
}
