// The commands for one fsm: gathered into batches, numbered in a session, and repeated until they are answered.
// One batch is on its way at a time, and the calls that come meanwhile make the next one.

import { type Cluster, FIRST_PAUSE, fsmPath, LONGEST_PAUSE, sleep } from "./cluster.js";
import { CLOSED, errorOf, lost, NotApplied, type Problem, readProblem, Refused, Unknown } from "./errors.js";
import { type Response, text } from "./exchange.js";
import { onAbort } from "./signals.js";

/** What a node applies in one step. It would forget the first answers of a larger batch before they have arrived. */
const MAX_BATCH = 256;
export const MAX_BATCH_BYTES = 250 << 10;
const MAX_QUEUED = 1 << 20;
/** Milliseconds after which an unused session is given up, since the fsm may have ended it. */
const SESSION_IDLE = 60_000;
const PACKED = "application/x-coracle-packed";

// The layout is in docs/internals/wire-format.md.
const [LENGTH_BYTES, FRAME_BYTES, ANSWERS_BYTES, ANSWER_BYTES] = [4, 9, 29, 13];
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
  /** The caller has its outcome, or has gone. */
  isOver: boolean;
}

const encoder = new TextEncoder();

/** At least the bytes that it takes in a batch. */
function room({ command }: Job): number {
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
  /** Calls that wait have a lane of their own, since they hold it for as long as an outage lasts. */
  readonly #waits: boolean;
  /** The batches that wait, of which the last takes further jobs. */
  #batches: Job[][] = [];
  #lastBytes = 0;
  #queued = 0;
  #isRunning = false;
  #session: string | undefined;
  #answered = 0;
  #used = 0;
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
    this.#lastBytes += room(job);
    if (last && last.length < MAX_BATCH && this.#lastBytes <= MAX_BATCH_BYTES) {
      last.push(job);
    } else {
      this.#batches.push([job]);
      this.#lastBytes = room(job);
    }
    this.#queued++;
    if (!this.#isRunning) void this.#drain();
  }

  async #drain(): Promise<void> {
    this.#isRunning = true;
    while (this.#queued > 0) {
      // Callers of this turn, and those that were just answered, can join the batch.
      await nextTurn();
      const jobs = this.#batches.shift() ?? [];
      this.#queued -= jobs.length;
      if (performance.now() - this.#used > SESSION_IDLE) this.#session = undefined;
      this.#inDoubt = false;
      const problem = await this.#conclude(jobs).catch((error) => lost(`internal client error: ${error}`));
      this.#used = performance.now();
      // Nobody knows which numbers are used up.
      if (jobs.length > 0) this.#session = undefined;
      for (const job of jobs) fail(job, errorOf(problem, this.#inDoubt));
    }
    this.#isRunning = false;
  }

  /** Takes the jobs from the list as they are answered, and says what is wrong with the rest. */
  async #conclude(jobs: Job[]): Promise<Problem> {
    let problem: Problem = { code: "busy", detail: "timed out waiting for earlier commands of this client" };
    let [pause, isRenewed] = [FIRST_PAUSE, false];
    while (!this.#cluster.isClosed) {
      const now = performance.now();
      for (const job of jobs) if (job.deadline <= now && !job.isOver) fail(job, errorOf(problem, this.#inDoubt));
      const wanted = jobs.filter((it) => !it.isOver);
      // Otherwise each has to keep its number.
      if (!this.#inDoubt && wanted.length < jobs.length) jobs.splice(0, jobs.length, ...wanted);
      if (wanted.length === 0) return problem;
      const deadline = this.#waits ? this.#soonest(wanted, problem) : wanted[0].deadline;
      await this.#cluster.discover(deadline);
      const before = jobs.length;
      const failed = await (this.#session ? this.#send(this.#session, jobs, deadline) : this.#open(deadline));
      if (!failed) continue;
      problem = failed;
      if (problem.code === "too-large" && !this.#inDoubt) {
        // The batch has ended before this command, which has used no number.
        for (const job of jobs.splice(0, 1)) fail(job, errorOf(problem));
      } else if (problem.code === "session-ended" && !this.#inDoubt && !isRenewed) {
        [this.#session, isRenewed] = [undefined, true];
      } else if (!problem.retryable) {
        return problem;
      } else if (jobs.length === before) {
        await sleep(Math.max(0, Math.min(pause, deadline - performance.now())));
        pause = Math.min(2 * pause, LONGEST_PAUSE);
      }
    }
    return CLOSED;
  }

  /** The first deadline of all calls that wait, which do not come in that order. Ends those that are over. */
  #soonest(wanted: Job[], problem: Problem): number {
    const [queued, now] = [this.#batches.flat(), performance.now()];
    for (const job of queued) if (job.deadline <= now && !job.isOver) fail(job, errorOf(problem));
    const left = queued.filter((it) => !it.isOver);
    [this.#batches, this.#queued] = [[], 0];
    for (const job of left) this.#add(job);
    return [...wanted, ...left].reduce((soonest, it) => Math.min(soonest, it.deadline), this.#cluster.deadline());
  }

  async #open(deadline: number): Promise<Problem | undefined> {
    const [headers, body] = [{ "content-type": PACKED }, new Uint8Array()];
    const response = await this.#cluster.send({ path: this.#path, fsm: this.#fsm, deadline, headers, body });
    if (response.problem) return response.problem;
    [this.#session, this.#answered] = [response.header("coracle-session"), 0];
    return this.#session ? undefined : lost("the node did not open a session");
  }

  async #send(session: string, jobs: Job[], deadline: number): Promise<Problem | undefined> {
    const headers: Record<string, string> = {
      "content-type": PACKED,
      "coracle-session": session,
      "coracle-omitted": `${this.#answered}`,
    };
    // A browser may send a request twice without saying so.
    const isBrowser = this.#cluster.settings.fetch !== undefined;
    if (!this.#inDoubt && !isBrowser) headers["coracle-first-attempt"] = "true";
    const [endpoint, body, earlier] = [this.#cluster.route(this.#fsm, true), packed(jobs), this.#inDoubt];
    const replies = jobs.length;
    this.#inDoubt = true;
    const response = await this.#cluster.send({ path: this.#path, deadline, headers, endpoint, body, replies });
    const problem = response.status === 200 ? this.#deliver(jobs, endpoint, response) : response.problem;
    this.#inDoubt = earlier || this.#cluster.leavesOpen(response, problem);
    if (problem?.retryable) this.#cluster.moveOn(endpoint);
    return problem;
  }

  /** Hands out the answers that have come, also if the response broke off behind them. */
  #deliver(jobs: Job[], endpoint: string, { body, problem }: Response): Problem | undefined {
    const view = new DataView(body.buffer, body.byteOffset, body.length);
    const u64 = (at: number) => view.getUint32(at, true) + view.getUint32(at + 4, true) * 2 ** 32;
    let [end, count] = [0, 0];
    while (end + FRAME_BYTES <= body.length) {
      let at = end + FRAME_BYTES;
      const kind = body[at - 1];
      end = at - 1 + view.getUint32(end, true);
      if (end > body.length) break;
      if (kind === KIND_PROBLEM) problem = readProblem(text(body.subarray(at + LENGTH_BYTES, end)));
      if (kind !== KIND_ANSWERS || at + ANSWERS_BYTES > end) continue;
      this.#cluster.learn(this.#fsm, u64(at), endpoint);
      at += ANSWERS_BYTES;
      const last = Math.min(jobs.length, count + view.getUint32(at - LENGTH_BYTES, true));
      while (count < last && at + ANSWER_BYTES <= end) {
        const [status, index, start] = [body[at], u64(at + 1), at + ANSWER_BYTES];
        at = start + view.getUint32(start - LENGTH_BYTES, true);
        tell(jobs[count++], status, { reply: body.subarray(start, at), index });
      }
    }
    jobs.splice(0, count);
    this.#answered += count;
    return jobs.length > 0 ? (problem ?? lost("the response was interrupted")) : undefined;
  }
}

function packed(jobs: Job[]): Uint8Array<ArrayBuffer> {
  const bytes = new Uint8Array(jobs.reduce((sum, it) => sum + room(it), LENGTH_BYTES));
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

function tell(job: Job, status: number, applied: Applied): void {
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
