// Caches the leader of each fsm, and the endpoint at which each node has responded.

/** The maximum number of cached leaders. A cache miss only costs one forwarded call. */
const MAX_LEADERS = 1 << 16;
/** Milliseconds before endpoints are first probed for their node IDs, so that short programs send no probes. */
const FIRST_PROBE_DELAY = 1000;
const PROBE_INTERVAL = 10_000;

export class Leaders {
  readonly byFsm = new Map<string, number>();
  readonly reached = new Map<number, string>();
  #probeDue = performance.now() + FIRST_PROBE_DELAY;

  setLeader(fsm: string, node: number): void {
    if (this.byFsm.size >= MAX_LEADERS && !this.byFsm.has(fsm)) this.byFsm.clear();
    this.byFsm.set(fsm, node);
  }

  setEndpoint(node: number, endpoint: string): void {
    if (this.reached.get(node) !== endpoint) this.forgetEndpoint(endpoint);
    this.reached.set(node, endpoint);
  }

  forgetEndpoint(endpoint: string): void {
    for (const [node, known] of this.reached) if (known === endpoint) this.reached.delete(node);
  }

  /** Returns the endpoints whose node IDs should be requested now. */
  dueForProbe(endpoints: Iterable<string>): string[] {
    if (performance.now() < this.#probeDue) return [];
    this.#probeDue = performance.now() + PROBE_INTERVAL;
    const known = new Set(this.reached.values());
    return [...endpoints].filter((endpoint) => !known.has(endpoint));
  }
}
