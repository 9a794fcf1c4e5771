// Batches the commands for one fsm, numbers them within a session, and retries them until they are answered.
//
// One batch is in flight at a time. Calls that arrive in the meantime form the next batch.

import { type Cluster, INITIAL_BACKOFF, fsmPath, MAX_BACKOFF, sleep } from "./cluster.js";
import { CLOSED, errorOf, noResponse, NotApplied, type Problem, readProblem, Refused, Unknown } from "./errors.js";
import { type Response, text } from "./exchange.js";
import { onAbort } from "./signals.js";
import { startingWatches, WATCH_IS_STARTING } from "./starting.js";

/**
 * The maximum number of commands per batch, which a node applies in one step. With more, the node could discard the
 * first replies before the client has received them.
 */
const MAX_BATCH = 256;
export const MAX_BATCH_BYTES = 250 << 10;
const MAX_QUEUED = 1 << 20;
/** Milliseconds after which an idle session is abandoned, because it may have expired on the fsm. */
const SESSION_IDLE = 60_000;
const PACKED = "application/x-coracle-packed";

// The layout is in docs/internals/wire-format.md.
const [LENGTH_BYTES, FRAME_HEADER_BYTES, BATCH_HEADER_BYTES, ANSWER_HEADER_BYTES] = [4, 9, 29, 13];
const [KIND_ANSWERS, KIND_PROBLEM] = [3, 4];
const [OK, REFUSED, FAILED, FORGOTTEN, REPLAYED] = [0, 1, 2, 3, 4];

export interface Applied {
  reply: Uint8Array;
  index: number;
}

export function applied({ body, header }: Response): Applied {
  return { reply: body, index: Number(header("coracle-index") ?? 0) };
}

export function nextTurn(): Promise<void> | undefined {
  return typeof setImmediate === "function" ? new Promise((resolve) => setImmediate(resolve)) : undefined;
}

interface Job {
  command: Uint8Array | string;
  deadline: number;
  resolve(applied: Applied): void;
  reject(error: unknown): void;
  /** True once the call has failed or been aborted. */
  isOver: boolean;
}

const encoder = new TextEncoder();

/** Returns an upper bound for the number of bytes that a job takes in a batch. */
function maxEncodedBytes({ command }: Job): number {
  return LENGTH_BYTES + command.length * (typeof command === "string" ? 3 : 1);
}

function fail(job: Job, error: unknown): void {
  job.isOver = true;
  job.reject(error);
}

export class Lane {
  readonly #cluster: Cluster;
  readonly #fsm: string;
  readonly #path: string;
  /** True for the lane of calls with `waitMs`. They are kept apart because they can block a lane for a whole outage. */
  readonly #waits: boolean;
  /** The queued batches. New jobs are added to the last batch. */
  #batches: Job[][] = [];
  #lastBytes = 0;
  #queued = 0;
  #isRunning = false;
  #session: string | undefined;
  #answered = 0;
  #lastUsed = 0;
  /** Whether the commands without an answer may have been applied. */
  #inDoubt = false;

  constructor(cluster: Cluster, fsm: string, waits: boolean) {
    this.#cluster = cluster;
    this.#fsm = fsm;
    this.#path = `${fsmPath(fsm)}/apply`;
    this.#waits = waits;
  }

  apply(command: Uint8Array | string, deadline: number, signal?: AbortSignal): Promise<Applied> {
    let stopListening: (() => void) | undefined;
    const applied = new Promise<Applied>((resolve, reject) => {
      signal?.throwIfAborted();
      if (this.#queued >= MAX_QUEUED) {
        throw new NotApplied(`${MAX_QUEUED} commands are queued in this client; make fewer calls at once`, "busy");
      }
      const job = { command, deadline, resolve, reject, isOver: false };
      stopListening = signal && onAbort(signal, () => fail(job, signal.reason));
      this.#add(job);
    });
    return stopListening ? applied.finally(stopListening) : applied;
  }

  #add(job: Job): void {
    const last = this.#batches.at(-1);
    this.#lastBytes += maxEncodedBytes(job);
    if (last && last.length < MAX_BATCH && this.#lastBytes <= MAX_BATCH_BYTES) {
      last.push(job);
    } else {
      this.#batches.push([job]);
      this.#lastBytes = maxEncodedBytes(job);
    }
    this.#queued++;
    if (!this.#isRunning) void this.#drain();
  }

  async #drain(): Promise<void> {
    this.#isRunning = true;
    while (this.#queued > 0) {
      // Yield to the event loop, so that concurrent callers and those just answered can join the batch.
      await nextTurn();
      const jobs = this.#batches.shift() ?? [];
      this.#queued -= jobs.length;
      if (performance.now() - this.#lastUsed > SESSION_IDLE) this.#session = undefined;
      this.#inDoubt = false;
      const problem = await this.#sendWithRetries(jobs).catch((error) => noResponse(`internal client error: ${error}`));
      this.#lastUsed = performance.now();
      // With unanswered commands, the session's next sequence number is unknown, so a new session is needed.
      if (jobs.length > 0) this.#session = undefined;
      for (const job of jobs) fail(job, errorOf(problem, this.#inDoubt));
    }
    this.#isRunning = false;
  }

  /** Sends a batch with retries, and removes answered jobs from `jobs`. Returns the problem of the remaining jobs. */
  async #sendWithRetries(jobs: Job[]): Promise<Problem> {
    let problem: Problem = { code: "busy", detail: "timed out waiting for earlier commands of this client" };
    let [pause, isRenewed] = [INITIAL_BACKOFF, false];
    const watches = startingWatches(this.#cluster, this.#fsm, Math.max(...jobs.map((job) => job.deadline)));
    if (watches && !(await watches)) return WATCH_IS_STARTING;
    while (!this.#cluster.isClosed) {
      const now = performance.now();
      for (const job of jobs) if (job.deadline <= now && !job.isOver) fail(job, errorOf(problem, this.#inDoubt));
      const pending = jobs.filter((job) => !job.isOver);
      // If the batch may have been applied, abandoned jobs must stay so that all sequence numbers are unchanged.
      if (!this.#inDoubt && pending.length < jobs.length) jobs.splice(0, jobs.length, ...pending);
      if (pending.length === 0) return problem;
      const deadline = this.#waits ? this.#expireQueued(pending, problem) : pending[0].deadline;
      await this.#cluster.discover(deadline);
      const before = jobs.length;
      const failed = await (this.#session ? this.#send(this.#session, jobs, deadline) : this.#openSession(deadline));
      if (!failed) continue;
      problem = failed;
      if (problem.code === "too-large" && !this.#inDoubt) {
        // The node stopped before the oversized command, which therefore consumed no sequence number.
        for (const job of jobs.splice(0, 1)) fail(job, errorOf(problem));
      } else if (problem.code === "session-ended" && !this.#inDoubt && !isRenewed) {
        [this.#session, isRenewed] = [undefined, true];
      } else if (!problem.retryable) {
        return problem;
      } else if (jobs.length === before) {
        await sleep(Math.max(0, Math.min(pause, deadline - performance.now())));
        pause = Math.min(2 * pause, MAX_BACKOFF);
      }
    }
    return CLOSED;
  }

  /** Fails the expired queued jobs, and returns the earliest deadline. Waiting calls are not ordered by deadline. */
  #expireQueued(pending: Job[], problem: Problem): number {
    const [queued, now] = [this.#batches.flat(), performance.now()];
    for (const job of queued) if (job.deadline <= now && !job.isOver) fail(job, errorOf(problem));
    const left = queued.filter((job) => !job.isOver);
    [this.#batches, this.#queued] = [[], 0];
    for (const job of left) this.#add(job);
    return [...pending, ...left].reduce((soonest, job) => Math.min(soonest, job.deadline), this.#cluster.deadline());
  }

  async #openSession(deadline: number): Promise<Problem | undefined> {
    const [headers, body] = [{ "content-type": PACKED }, new Uint8Array()];
    const response = await this.#cluster.send({ path: this.#path, fsm: this.#fsm, deadline, headers, body });
    if (response.problem) return response.problem;
    [this.#session, this.#answered] = [response.header("coracle-session"), 0];
    return this.#session ? undefined : noResponse("the node did not open a session");
  }

  async #send(session: string, jobs: Job[], deadline: number): Promise<Problem | undefined> {
    const headers: Record<string, string> = {
      "content-type": PACKED,
      "coracle-session": session,
      // Answered commands are not sent again. Their count tells the node where this batch starts in the session.
      "coracle-omitted": `${this.#answered}`,
    };
    // A browser may silently resend a request, so it can never promise that this is the first attempt.
    const isBrowser = this.#cluster.settings.fetch !== undefined;
    if (!this.#inDoubt && !isBrowser) headers["coracle-first-attempt"] = "true";
    const [endpoint, body] = [this.#cluster.route(this.#fsm, true), encodeBatch(jobs)];
    const wasInDoubt = this.#inDoubt;
    const replies = jobs.length;
    this.#inDoubt = true;
    const response = await this.#cluster.send({ path: this.#path, deadline, headers, endpoint, body, replies });
    const problem = response.status === 200 ? this.#deliver(jobs, endpoint, response) : response.problem;
    this.#inDoubt = wasInDoubt || this.#cluster.mayHaveApplied(response, problem);
    if (problem?.retryable) this.#cluster.failOver(endpoint);
    return problem;
  }

  /** Settles the jobs whose answers were received, even if the response was truncated after them. */
  #deliver(jobs: Job[], endpoint: string, { body, problem }: Response): Problem | undefined {
    const view = new DataView(body.buffer, body.byteOffset, body.length);
    const u64 = (at: number) => view.getUint32(at, true) + view.getUint32(at + 4, true) * 2 ** 32;
    let [end, count] = [0, 0];
    while (end + FRAME_HEADER_BYTES <= body.length) {
      let at = end + FRAME_HEADER_BYTES;
      const kind = body[at - 1];
      end = at - 1 + view.getUint32(end, true);
      if (end > body.length) break;
      if (kind === KIND_PROBLEM) problem = readProblem(text(body.subarray(at + LENGTH_BYTES, end)));
      if (kind !== KIND_ANSWERS || at + BATCH_HEADER_BYTES > end) continue;
      this.#cluster.recordLeader(this.#fsm, u64(at), endpoint);
      at += BATCH_HEADER_BYTES;
      const last = Math.min(jobs.length, count + view.getUint32(at - LENGTH_BYTES, true));
      while (count < last && at + ANSWER_HEADER_BYTES <= end) {
        const [status, index, start] = [body[at], u64(at + 1), at + ANSWER_HEADER_BYTES];
        at = start + view.getUint32(start - LENGTH_BYTES, true);
        settleJob(jobs[count++], status, { reply: body.subarray(start, at), index });
      }
    }
    jobs.splice(0, count);
    this.#answered += count;
    return jobs.length > 0 ? (problem ?? noResponse("the response was interrupted")) : undefined;
  }
}

function encodeBatch(jobs: Job[]): Uint8Array<ArrayBuffer> {
  const bytes = new Uint8Array(jobs.reduce((sum, job) => sum + maxEncodedBytes(job), LENGTH_BYTES));
  const view = new DataView(bytes.buffer);
  view.setUint32(0, jobs.length, true);
  let at = LENGTH_BYTES;
  for (const { command } of jobs) {
    const start = at + LENGTH_BYTES;
    let { length } = command;
    if (typeof command === "string") length = encoder.encodeInto(command, bytes.subarray(start)).written;
    else bytes.set(command, start);
    view.setUint32(at, length, true);
    at = start + length;
  }
  return bytes.subarray(0, at);
}

function settleJob(job: Job, status: number, applied: Applied): void {
  if (status === OK || status === REPLAYED) return job.resolve(applied);
  if (status === REFUSED) return fail(job, new Refused(text(applied.reply), applied.index));
  if (status === FAILED) {
    const problem = readProblem(text(applied.reply));
    return fail(job, errorOf(problem, problem.unknown));
  }
  if (status === FORGOTTEN) {
    return fail(job, new Unknown("the command was processed, but its reply is no longer stored", "forgotten"));
  }
  fail(job, new Unknown(`unknown reply status ${status}; use the client of the cluster's release`, "no-answer"));
}
