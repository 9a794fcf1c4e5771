// Which node to ask, and how often. Times are in milliseconds, by `performance.now`.

import { isEndpoint, type Settings } from "./context.js";
import { BadCall, CLOSED, errorOf, isVerdict, type Problem, REPEAT } from "./errors.js";
import { type Attempt, Exchange, type Response, text } from "./exchange.js";
import { Leaders } from "./leaders.js";
import { type Transport, transportFor } from "./transport.js";

export const FIRST_PAUSE = 20;
export const LONGEST_PAUSE = 500;
const MEMBERS_TIMEOUT = 1000;
const MEMBERS_RETRY_INTERVAL = 1000;
/** A node that joins has to be known before the last of the others is gone. */
const MEMBERS_TTL = 3000;
/** A token that may not list them does not get that right. */
const MEMBERS_DENIED_TTL = 30_000;
/** The time for which a leader that gave no answer is not preferred. */
const LEADER_BACKOFF = 10_000;
/** A node has failed if its caller gives up after so long. Those with less time than an attempt would never leave it. */
const SLOW_ATTEMPT = 50;
const MAX_ENDPOINTS = 256;

interface Members {
  view: number;
  members: { node: number; http: string; quic: string }[];
}

/** Escapes a part of a URL. */
export function escaped(part: string): string {
  try {
    return encodeURIComponent(part);
  } catch {
    throw new BadCall(`${JSON.stringify(part)} contains an unpaired surrogate`, "bad-call");
  }
}

export const fsmPath = (name: string): string => `/v1/fsms/${escaped(name)}`;
export const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

export class Cluster {
  readonly settings: Settings;
  readonly transport: Transport;
  current: string;
  isClosed = false;
  #endpoints: string[];
  #nodes = new Map<number, string>();
  readonly #failed = new Map<string, number>();
  readonly #leaders = new Leaders();
  #membersDue = 0;
  readonly #exchanges = new Set<Exchange>();
  /** The watches and waits among them. */
  readonly #held = new Set<Exchange>();
  #following: ReturnType<typeof setInterval> | undefined;

  constructor(settings: Settings) {
    this.settings = settings;
    this.transport = transportFor(settings);
    this.#endpoints = settings.endpoints;
    this.current = settings.endpoints[0];
  }

  close(): void {
    this.isClosed = true;
    for (const exchange of this.#exchanges) exchange.abort();
    this.transport.close();
  }

  begin(exchange: Exchange, isHeld: boolean): void {
    this.#exchanges.add(exchange);
    if (!isHeld || this.settings.fetch) return;
    this.#held.add(exchange);
    // No call may come that would ask for the members.
    this.#following ??= setInterval(() => this.#follow(), MEMBERS_RETRY_INTERVAL);
    this.#following.unref?.();
  }

  end(exchange: Exchange): void {
    this.#exchanges.delete(exchange);
    this.#held.delete(exchange);
  }

  /** The end of a call that begins now. A try of one that waits goes on `until` the wait is over. */
  deadline(until = 0): number {
    return Math.max(until, Math.min(performance.now(), until || Infinity) + this.settings.timeoutMs);
  }

  /** Whether the request may have had its effect in spite of this problem. */
  leavesOpen({ header }: Response, problem: Problem | undefined): boolean {
    // A browser may send it twice. So may a proxy, which puts its name to the last answer as no node does.
    const isRelayed = this.settings.fetch !== undefined || (header("server") ?? header("via")) !== undefined;
    return problem?.unknown === true || (problem?.retryable === true && isRelayed);
  }

  moveOn(failed: string): void {
    this.#failed.set(failed, performance.now());
    this.#leaders.lose(failed);
    if (this.current !== failed) return;
    this.current = this.#endpoints[(this.#endpoints.indexOf(failed) + 1) % this.#endpoints.length];
  }

  /**
   * The endpoint of an fsm's leader if it has answered and not failed lately, or else the usual one. A batch `dares` to
   * be the first at a member's address.
   */
  route(fsm = "", dares = false): string {
    const node = this.#leaders.byFsm.get(fsm) ?? 0;
    const endpoint = this.#leaders.reached.get(node) ?? (dares ? this.#nodes.get(node) : undefined);
    if (endpoint && performance.now() - (this.#failed.get(endpoint) ?? -Infinity) >= LEADER_BACKOFF) return endpoint;
    if (node && !endpoint && this.#endpoints.length > 1) {
      const all = this.#nodes.size > 0 ? this.#nodes.values() : this.#endpoints;
      for (const unknown of this.#leaders.dueForProbe(all)) void this.#identify(unknown);
    }
    return this.current;
  }

  /** An answer from this endpoint has named the leader of an fsm. A browser stays with one node. */
  learn(fsm: string | undefined, leader: number, endpoint: string): void {
    if (!fsm || !leader || this.settings.fetch) return;
    this.#leaders.note(fsm, leader);
    if (this.#nodes.get(leader) === endpoint) this.#leaders.reach(leader, endpoint);
  }

  /** One attempt. After a problem that may pass, the next one goes to another node. */
  async send(attempt: Attempt): Promise<Response & { exchange: Exchange }> {
    const [exchange, began] = [new Exchange(this, attempt), performance.now()];
    const opened = await exchange.open();
    const response =
      "code" in opened
        ? { status: 0, header: () => undefined, body: new Uint8Array(), problem: opened }
        : await exchange.finish(opened);
    const isSlow = (attempt.until ?? 0) <= began && performance.now() - began >= SLOW_ATTEMPT;
    const isToBlame = !exchange.isCut && (isSlow || !attempt.signal?.aborted);
    if (response.problem?.retryable && isToBlame) this.moveOn(exchange.endpoint);
    return { ...response, exchange };
  }

  /** Repeats a request that may be repeated, until it succeeds or the time is up. */
  async repeat(attempt: Attempt, writes = false): Promise<Response> {
    const { deadline, signal } = attempt;
    let [pause, inDoubt, isUrgent] = [FIRST_PAUSE, false, true];
    while (!this.isClosed) {
      await this.discover(deadline, signal);
      const response = await this.send({ ...attempt, isUrgent });
      const [{ problem }, now] = [response, performance.now()];
      this.learn(attempt.fsm, Number(response.header("coracle-leader")), response.exchange.endpoint);
      if (!problem) return response;
      signal?.throwIfAborted();
      inDoubt = writes && !isVerdict(problem) && (inDoubt || this.leavesOpen(response, problem));
      isUrgent = false;
      if (response.exchange.isCut && problem.retryable && now < deadline) continue;
      if (!problem.retryable || now + pause >= deadline) throw errorOf(problem, inDoubt, REPEAT);
      await sleep(pause);
      pause = Math.min(2 * pause, LONGEST_PAUSE);
    }
    throw errorOf(CLOSED, inDoubt, REPEAT);
  }

  /** Asks for the members if that is due. Nothing fails without them. */
  async discover(deadline: number, signal?: AbortSignal): Promise<void> {
    const [now, endpoint] = [performance.now(), this.current];
    // A browser may be allowed at, and trust, only the nodes that it was given.
    if (now < this.#membersDue || this.settings.fetch || signal?.aborted) return;
    this.#membersDue = now + MEMBERS_TTL;
    // The call needs time for itself.
    const atMost = (deadline - now) / 2;
    const attempt = { path: "/v1/members", deadline: now + MEMBERS_TIMEOUT, atMost, endpoint, signal };
    const { problem, body } = await this.send(attempt);
    if (problem) this.#membersDue = problem.retryable ? now : now + MEMBERS_DENIED_TTL;
    if (problem) return;
    try {
      this.#nodes = this.#usable(JSON.parse(text(body)), endpoint);
      this.#endpoints = [...new Set([...this.settings.endpoints, ...this.#nodes.values()])];
    } catch {
      // A node that has just started or joined may know nobody yet.
      this.#membersDue = now + MEMBERS_RETRY_INTERVAL;
    }
  }

  /** Runs beside the calls, so that none waits for an address that leads nowhere. */
  async #identify(endpoint: string): Promise<void> {
    const deadline = performance.now() + MEMBERS_TIMEOUT;
    const exchange = new Exchange(this, { path: "/v1/whoami", deadline, atMost: MEMBERS_TIMEOUT, endpoint });
    const opened = await exchange.open();
    if ("code" in opened) return;
    const { problem, body } = await exchange.finish(opened);
    try {
      const { node } = JSON.parse(text(body));
      if (node && !problem) this.#leaders.reach(node, endpoint);
    } catch {
      // What is no node gets no calls.
    }
  }

  #follow(): void {
    if (this.#held.size > 0) return void this.discover(this.deadline());
    clearInterval(this.#following);
    this.#following = undefined;
  }

  /** The members that can be asked from here, given that `asked` has made this list. */
  #usable({ view, members }: Members, asked: string): Map<number, string> {
    // A node that was just removed lists only the others.
    const own = members.find((it) => it.node === view)?.http ?? this.#nodes.get(view);
    if (!own || members.length === 0) throw new RangeError(`node ${view} does not list itself`);
    // Otherwise loopback may be another machine's, and the token would go to whoever has the port on this one.
    const isHere = isLoopback(asked) && new URL(asked).port === new URL(own).port;
    const found = members.slice(0, MAX_ENDPOINTS).filter(({ http, quic }) => {
      const isLocal = isHere && isLoopback(http) && isLoopback(`http://${quic}`);
      return isEndpoint(http) && (http.startsWith("https:") ? this.settings.ca !== undefined : isLocal);
    });
    // The port serves both, and who has asked for TLS keeps it.
    const scheme = asked.startsWith("https:") ? "https:" : "http:";
    return new Map(found.map((it) => [it.node, it.http.replace(/^http:/, scheme)]));
  }
}

function isLoopback(url: string): boolean {
  return URL.canParse(url) && /^(localhost|127\.\d+\.\d+\.\d+|\[::1\])$/.test(new URL(url).hostname);
}
