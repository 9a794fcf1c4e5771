// Turns the nodes' counters into rates over time. Nodes keep no past, so a series begins when the page first asks.

/** @import { Counters, FsmSummary, Stats } from "./model.js" */

const KEPT_MS = 300_000;
const MAX_SERIES = 200;
/** A shorter step says little, and a longer one means that nobody was looking. */
const [MIN_STEP_MS, MAX_STEP_MS] = [500, 15_000];

/**
 * Rates are per second, latencies in milliseconds. What is not known for a step is left out.
 * @typedef {"rate" | "queries" | "failed" | "mean" | "p99" | "memory" | "fuel"} Measure
 * @typedef {{ms: number} & Partial<Record<Measure, number>>} Point
 */

/** The least recently used come first. @type {Map<string, {source: string, counters: Counters, points: Point[]}>} */
const all = new Map();

/** Adds a reading to the series `key`, and answers its points. @param {string} key @param {Stats} stats @param {Counters} counters */
export function record(key, stats, counters) {
  const before = all.get(key);
  const source = `${stats.node} ${stats.nodes}`;
  const stepMs = stats.time_ms - (before?.points.at(-1)?.ms ?? 0);
  if (before && stepMs >= 0 && stepMs < MIN_STEP_MS) return before.points;
  const comparable = before?.source === source && stepMs > 0 && stepMs <= MAX_STEP_MS;
  const points = (before?.points ?? []).filter(({ ms }) => ms < stats.time_ms && ms >= stats.time_ms - KEPT_MS);
  if (points.length > 0 && stepMs > MAX_STEP_MS) points.push({ ms: stats.time_ms - 1 });
  points.push({
    ms: stats.time_ms,
    memory: counters.memory_bytes,
    ...(comparable && rates(before.counters, counters, stepMs / 1000, stats.bounds_ms)),
  });
  all.delete(key);
  all.set(key, { source, counters, points });
  if (all.size > MAX_SERIES) all.delete([...all.keys()][0]);
  return points;
}

/**
 * Records the counters of one fsm. If no replica has answered, the counters are unknown rather than zero.
 * @param {Stats} stats @param {FsmSummary & Counters} fsm
 */
export function recordFsm(stats, fsm) {
  return fsm.state === "elsewhere" ? [] : record(fsm.name, stats, fsm);
}

/**
 * Estimates a quantile as Prometheus does: evenly within a bucket, and never above the last bound.
 * @param {number} share @param {number[]} buckets @param {number[]} bounds
 */
export function quantile(share, buckets, bounds) {
  let rank = share * buckets.reduce((sum, count) => sum + count, 0);
  for (const [at, count] of buckets.entries()) {
    const low = bounds[at - 1] ?? 0;
    if (count > 0 && rank <= count) return low + (((bounds[at] ?? low) - low) * rank) / count;
    rank -= count;
  }
  return undefined;
}

/** @param {Counters} before @param {Counters} now @param {number} seconds @param {number[]} bounds */
function rates(before, now, seconds, bounds) {
  /** @param {(counters: Counters) => number} read */
  const rate = (read) => (read(now) - read(before)) / seconds;
  const found = {
    rate: rate((it) => it.commands.count),
    queries: rate((it) => it.queries.count),
    failed: rate((it) => it.commands.failed),
    fuel: rate((it) => Number(it.fuel)),
  };
  // Something has started again, and counts from zero.
  if (Object.values(found).some((it) => it < 0)) return {};
  if (found.rate === 0) return found;
  const buckets = now.commands.buckets.map((count, at) => count - before.commands.buckets[at]);
  return {
    ...found,
    mean: (1000 * rate((it) => it.commands.seconds)) / found.rate,
    p99: quantile(0.99, buckets, bounds),
  };
}
