// Converts the nodes' counters into time series of rates. Nodes keep no history, so a series starts at the first poll.

/** @import { Counters, FsmSummary, Stats } from "./model.js" */

const RETENTION_MS = 300_000;
const MAX_SERIES = 200;
/** The usable interval between samples. Shorter intervals are noisy, and longer ones mean that polling was paused. */
const [MIN_STEP_MS, MAX_STEP_MS] = [500, 15_000];

/**
 * Rates are per second, and latencies are in milliseconds. Unknown measures are omitted.
 * @typedef {"rate" | "queries" | "failed" | "mean" | "p99" | "memory" | "fuel"} Measure
 * @typedef {{ms: number} & Partial<Record<Measure, number>>} Point
 */

/**
 * All series by key, least recently used first.
 * @type {Map<string, {source: string, counters: Counters, points: Point[]}>}
 */
const seriesByKey = new Map();

/**
 * Adds a sample to the series `key`, and returns the points of the series.
 * @param {string} key @param {Stats} stats @param {Counters} counters
 */
export function record(key, stats, counters) {
  const before = seriesByKey.get(key);
  const source = `${stats.node} ${stats.nodes}`;
  const stepMs = stats.time_ms - (before?.points.at(-1)?.ms ?? 0);
  if (before && stepMs >= 0 && stepMs < MIN_STEP_MS) return before.points;
  // Counters are sums over the responding nodes, so a different set of nodes would cause a false spike.
  const comparable = before?.source === source && stepMs > 0 && stepMs <= MAX_STEP_MS;
  const points = (before?.points ?? []).filter(({ ms }) => ms < stats.time_ms && ms >= stats.time_ms - RETENTION_MS);
  if (points.length > 0 && stepMs > MAX_STEP_MS) points.push({ ms: stats.time_ms - 1 });
  points.push({
    ms: stats.time_ms,
    memory: counters.memory_bytes,
    ...(comparable && rates(before.counters, counters, stepMs / 1000, stats.bounds_ms)),
  });
  seriesByKey.delete(key);
  seriesByKey.set(key, { source, counters, points });
  if (seriesByKey.size > MAX_SERIES) seriesByKey.delete([...seriesByKey.keys()][0]);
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
  for (const [index, count] of buckets.entries()) {
    const low = bounds[index - 1] ?? 0;
    if (count > 0 && rank <= count) return low + (((bounds[index] ?? low) - low) * rank) / count;
    rank -= count;
  }
  return undefined;
}

/** @param {Counters} before @param {Counters} now @param {number} seconds @param {number[]} bounds */
function rates(before, now, seconds, bounds) {
  /** @param {(counters: Counters) => number} read */
  const rate = (read) => (read(now) - read(before)) / seconds;
  const found = {
    rate: rate((sample) => sample.commands.count),
    queries: rate((sample) => sample.queries.count),
    failed: rate((sample) => sample.commands.failed),
    fuel: rate((sample) => Number(sample.fuel)),
  };
  // A negative rate means that a restart has reset the counters.
  if (Object.values(found).some((value) => value < 0)) return {};
  if (found.rate === 0) return found;
  const buckets = now.commands.buckets.map((count, index) => count - before.commands.buckets[index]);
  return {
    ...found,
    mean: (1000 * rate((sample) => sample.commands.seconds)) / found.rate,
    p99: quantile(0.99, buckets, bounds),
  };
}
