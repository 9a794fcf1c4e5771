// Node selection, member discovery and retries. Times are in milliseconds, measured by `performance.now`.

import { isEndpoint, isLoopback, type Settings } from "./context.js";
import { BadCall, CLOSED, errorOf, isFinalOutcome, type Problem, readProblem, RETRY_HINT } from "./errors.js";
import { type Attempt, Exchange, type Response, text } from "./exchange.js";
import { Leaders } from "./leaders.js";
import { type Transport, transportFor } from "./transport.js";

export const INITIAL_BACKOFF = 20;
export const MAX_BACKOFF = 500;
const MEMBERS_TIMEOUT = 1000;
const MEMBERS_RETRY_INTERVAL = 1000;
/** How long the member list is cached. A new node must be discovered before all known nodes have left. */
const MEMBERS_TTL = 3000;
/** The delay after a rejected request for the members. It is long because the token's rights will not change. */
const MEMBERS_DENIED_TTL = 30_000;
/** How long requests avoid a leader that did not respond. */
const LEADER_BACKOFF = 10_000;
/**
 * An attempt that the caller aborts after at least this long counts as a node failure. Otherwise callers with short
 * timeouts would never fail over from a hung node.
 */
const SLOW_ATTEMPT = 50;
const MAX_ENDPOINTS = 256;

interface Members {
  view: number;
  members: { node: number; http: string; quic: string }[];
}

/** Escapes a part of a URL. */
export function encodeUrlPart(part: string): string {
  try {
    return encodeURIComponent(part);
  } catch {
    throw new BadCall(`${JSON.stringify(part)} contains an unpaired surrogate`, "bad-call");
  }
}

export const fsmPath = (name: string): string => `/v1/fsms/${encodeUrlPart(name)}`;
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
  /** The active exchanges that the node holds open: watches and waits. */
  readonly #held = new Set<Exchange>();
  #refreshTimer: ReturnType<typeof setInterval> | undefined;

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
    // Refresh the member list periodically, because a client that only watches makes no calls that would do so.
    this.#refreshTimer ??= setInterval(() => this.#refreshWhileHeld(), MEMBERS_RETRY_INTERVAL);
    this.#refreshTimer.unref?.();
  }

  end(exchange: Exchange): void {
    this.#exchanges.delete(exchange);
    this.#held.delete(exchange);
  }

  /** Returns the deadline of a call that starts now. The deadline is never before `until`, the end of a wait. */
  deadline(until = 0): number {
    return Math.max(until, Math.min(performance.now(), until || Infinity) + this.settings.timeoutMs);
  }

  /** Returns whether the request may have taken effect despite the problem. */
  mayHaveApplied({ header }: Response, problem: Problem | undefined): boolean {
    // A browser or a proxy may have sent the request twice. Proxies set `Server` or `Via`, and nodes set neither.
    const isRelayed = this.settings.fetch !== undefined || (header("server") ?? header("via")) !== undefined;
    return problem?.unknown === true || (problem?.retryable === true && isRelayed);
  }

  failOver(failed: string): void {
    this.#failed.set(failed, performance.now());
    this.#leaders.forgetEndpoint(failed);
    if (this.current !== failed) return;
    this.current = this.#endpoints[(this.#endpoints.indexOf(failed) + 1) % this.#endpoints.length];
  }

  /**
   * Returns the endpoint of an fsm's leader if it has responded and not failed recently, and otherwise the current
   * endpoint. With `allowUnverified`, the leader's advertised address is used even if it has never responded.
   */
  route(fsm = "", allowUnverified = false): string {
    const node = this.#leaders.byFsm.get(fsm) ?? 0;
    const endpoint = this.#leaders.reached.get(node) ?? (allowUnverified ? this.#nodes.get(node) : undefined);
    if (endpoint && performance.now() - (this.#failed.get(endpoint) ?? -Infinity) >= LEADER_BACKOFF) return endpoint;
    if (node && !endpoint && this.#endpoints.length > 1) {
      const all = this.#nodes.size > 0 ? this.#nodes.values() : this.#endpoints;
      for (const unknown of this.#leaders.dueForProbe(all)) void this.#identify(unknown);
    }
    return this.current;
  }

  /** Records the leader named in a response from `endpoint`. Clients that use `fetch` do not follow leaders. */
  recordLeader(fsm: string | undefined, leader: number, endpoint: string): void {
    if (!fsm || !leader || this.settings.fetch) return;
    this.#leaders.setLeader(fsm, leader);
    if (this.#nodes.get(leader) === endpoint) this.#leaders.setEndpoint(leader, endpoint);
  }

  /** Makes one attempt. After a retryable failure, the next attempt goes to another node. */
  async send(attempt: Attempt): Promise<Response & { exchange: Exchange }> {
    const [exchange, began] = [new Exchange(this, attempt), performance.now()];
    const opened = await exchange.open();
    const response =
      "code" in opened
        ? { status: 0, header: () => undefined, body: new Uint8Array(), problem: opened }
        : await exchange.finish(opened);
    const isSlow = (attempt.until ?? 0) <= began && performance.now() - began >= SLOW_ATTEMPT;
    const isNodeFailure = !exchange.isPreempted && (isSlow || !attempt.signal?.aborted);
    if (response.problem?.retryable && isNodeFailure) this.failOver(exchange.endpoint);
    return { ...response, exchange };
  }

  /** Retries an idempotent request until it succeeds, fails permanently or reaches its deadline. */
  async sendWithRetries(attempt: Attempt, writes = false): Promise<Response> {
    const { deadline, signal } = attempt;
    let [pause, inDoubt, isUrgent] = [INITIAL_BACKOFF, false, true];
    while (!this.isClosed) {
      await this.discover(deadline, signal);
      const response = await this.send({ ...attempt, isUrgent });
      // A proxy may send its own page with status 200. A node's reply to a call always has a log index.
      const isCall = attempt.method === undefined && attempt.body !== undefined;
      if (isCall && !response.problem && response.header("coracle-index") === undefined) {
        response.problem = readProblem(text(response.body));
        this.failOver(response.exchange.endpoint);
      }
      const [{ problem }, now] = [response, performance.now()];
      this.recordLeader(attempt.fsm, Number(response.header("coracle-leader")), response.exchange.endpoint);
      if (!problem) return response;
      signal?.throwIfAborted();
      inDoubt = writes && !isFinalOutcome(problem) && (inDoubt || this.mayHaveApplied(response, problem));
      isUrgent = false;
      if (response.exchange.isPreempted && problem.retryable && now < deadline) continue;
      if (!problem.retryable || now + pause >= deadline) throw errorOf(problem, inDoubt, RETRY_HINT);
      await sleep(pause);
      pause = Math.min(2 * pause, MAX_BACKOFF);
    }
    throw errorOf(CLOSED, inDoubt, RETRY_HINT);
  }

  /** Refreshes the member list if it has expired. Failures are ignored, because calls work without the list. */
  async discover(deadline: number, signal?: AbortSignal): Promise<void> {
    const [now, endpoint] = [performance.now(), this.current];
    // Skip discovery in a browser, which may be able to access and trust only the configured endpoints.
    if (now < this.#membersDue || this.settings.fetch || signal?.aborted) return;
    this.#membersDue = now + MEMBERS_TTL;
    // Leave half of the remaining time for the call itself.
    const maxDuration = (deadline - now) / 2;
    const attempt = { path: "/v1/members", deadline: now + MEMBERS_TIMEOUT, maxDuration, endpoint, signal };
    const { problem, body } = await this.send(attempt);
    if (problem) this.#membersDue = problem.retryable ? now : now + MEMBERS_DENIED_TTL;
    if (problem) return;
    try {
      this.#nodes = this.#usableMembers(JSON.parse(text(body)), endpoint);
      this.#endpoints = [...new Set([...this.settings.endpoints, ...this.#nodes.values()])];
    } catch {
      // Retry soon: a node that has just started or joined may not know any members yet.
      this.#membersDue = now + MEMBERS_RETRY_INTERVAL;
    }
  }

  /** Requests an endpoint's node ID. Runs in the background, so that no call waits for an unreachable address. */
  async #identify(endpoint: string): Promise<void> {
    const deadline = performance.now() + MEMBERS_TIMEOUT;
    const exchange = new Exchange(this, { path: "/v1/whoami", deadline, maxDuration: MEMBERS_TIMEOUT, endpoint });
    const opened = await exchange.open();
    if ("code" in opened) return;
    const { problem, body } = await exchange.finish(opened);
    try {
      const { node } = JSON.parse(text(body));
      if (node && !problem) this.#leaders.setEndpoint(node, endpoint);
    } catch {
      // The endpoint is not a Coracle node, so it is not recorded.
    }
  }

  #refreshWhileHeld(): void {
    if (this.#held.size > 0) return void this.discover(this.deadline());
    clearInterval(this.#refreshTimer);
    this.#refreshTimer = undefined;
  }

  /** Returns the member endpoints that this client can safely use. `source` is the endpoint that sent the list. */
  #usableMembers({ view, members }: Members, source: string): Map<number, string> {
    // A node that was just removed omits itself from the list, so fall back to its cached address.
    const own = members.find((member) => member.node === view)?.http ?? this.#nodes.get(view);
    if (!own || members.length === 0) throw new RangeError(`node ${view} does not list itself`);
    // Trust loopback addresses only from a local node. Otherwise the token could go to an unrelated local process.
    const isLocalSource = isLoopback(source) && new URL(source).port === new URL(own).port;
    const found = members.slice(0, MAX_ENDPOINTS).filter(({ http, quic }) => {
      const isLocal = isLocalSource && isLoopback(http) && isLoopback(`http://${quic}`);
      return isEndpoint(http) && (http.startsWith("https:") ? this.settings.ca !== undefined : isLocal);
    });
    // A node's port serves both HTTP and HTTPS, so keep using TLS if the source endpoint does.
    const scheme = source.startsWith("https:") ? "https:" : "http:";
    return new Map(found.map((member) => [member.node, member.http.replace(/^http:/, scheme)]));
  }
}
