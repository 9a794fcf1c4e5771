// Schedules the collection of reference cycles. QuickJS frees all other garbage immediately by reference counting.
//
// Both a collection and a heap measurement visit every object. An automatic collection could start in a command that
// lacks the fuel, and then again in every later command, because a failed command is undone. The SDK therefore runs
// each step (a measurement or a collection) between commands, when its estimated cost fits. The schedule depends only
// on the log, so it is deterministic. A failed call leaves no trace in memory, and shows only as a gap in log indexes.

/** The default of the limit `command_fuel`. */
export const COMMAND_FUEL = 4e9;

/** The default fuel limit of an fsm created by 0.2.0 or earlier. A plugin cannot query its actual limit. */
const LEGACY_FUEL = 50e6;

/** The fraction of a call's fuel that the collector may use. */
const FUEL_SHARE = 0.6;

/**
 * The batch size from which a step is always safe. A batch has the combined fuel of its commands, and if it runs out,
 * the host retries the commands individually.
 */
const SAFE_BATCH_SIZE = 4;

/** The fuel cost of a collection per byte in use, per allocation, and per freed allocation. */
const FUEL = { byte: 6, allocation: 15, garbage: 450 };

/** The cost of a heap measurement, as a fraction of the cost of a collection. */
const MEASUREMENT_COST = 0.6;

// Intervals are measured in units of work: one unit per command, plus one for this many command bytes.
const BYTES_PER_UNIT = 32;
/** The maximum number of work units between two measurements of a small heap. */
const MAX_PAUSE = 2_048;
/** For a large heap, the interval in work units is the cost of a collection divided by this number. */
const FUEL_PER_UNIT = 10_000;
/** `MAX_PAUSE` and `FUEL_PER_UNIT` for log entries. Unbatched commands are slow anyway, so they measure more often. */
const [MAX_ENTRIES, FUEL_PER_ENTRY] = [20, 100_000];
/** The backoff range, in work units, for steps that seem too expensive. The operator may have raised the limit. */
const [MIN_RETRY, MAX_RETRY] = [2 ** 16, 2 ** 22];

/** The number of suspected failures that postpones a step, if index gaps are rare and if they are common. */
const [MAX_MISSES, MAX_USUAL_MISSES] = [2, 10];

/** After this many entries without a batch, a single command attempts a step that may exceed its fuel. */
const MIN_UNBATCHED_ENTRIES = 8;

/** The minimum gap in log indexes that suggests that garbage has filled the memory. */
const MIN_STALL = 4;

/** The minimum number of queries between two collections. */
const MIN_QUERIES = 256;

/** Returns the heap growth that triggers a collection: a quarter, or an eighth of a large heap. @param {number} live */
const allowanceOf = (live) => Math.max(live / 8, Math.min(live / 4, 8 << 20), 128 << 10);

/** @typedef {{ mallocSize: number, mallocCount: number, memoryUsedSize: number }} Usage */
/** @typedef {{ getMemoryUsage(): Usage, runGc(): void }} Engine */

export class Collector {
  /** @type {Usage | undefined} The memory usage after the last collection. */
  #live;
  #size = 0;
  /**
   * The fuel for a collection at the last measurement, if nothing is freed. `#worst` assumes that all new allocations
   * are freed, and `#rate` is the growth of `#worst` per work unit.
   */
  #cost = 0;
  #worst = 0;
  #rate = 0;
  /** Work units since the last measurement. The next step is due when they reach `#pause`. */
  #units = 0;
  #pause = 0;
  #entries = 0;
  #retry = MIN_RETRY;
  #collects = false;
  #index = 0;
  /** Units since the last collection. */
  #unswept = 0;
  /** The recent fraction of calls that followed a gap: an entry that failed, was undone or had no commands. */
  #gaps = 0;
  #entriesSinceBatch = Infinity;
  /** The index of the last entry that counted as a suspected failure. */
  #missed = 0;
  #isPostponed = false;
  /** The fuel that a step is known to have. */
  #safeFuel;
  #misses = 0;
  #queries = 0;
  /** The expected work units until a collection is due. It at most doubles, so early measurements are frequent. */
  #span = 1;

  /**
   * @param {Engine} engine
   * @param {number} fuel The fuel limit of one call.
   * @param {() => void} warn Called once if the limit is too low.
   */
  constructor(engine, fuel, warn) {
    this.engine = engine;
    this.budget = fuel * FUEL_SHARE;
    this.#safeFuel = fuel === COMMAND_FUEL ? LEGACY_FUEL * FUEL_SHARE : this.budget;
    /** @type {(() => void) | undefined} */
    this.warn = warn;
  }

  /**
   * Runs before the commands of a call. Recovers from garbage that has filled the memory, in which case no call reaches
   * `after`.
   * @param {number} index The log index of the commands.
   */
  before(index) {
    const gap = index - this.#index;
    // Try only when the gap is a power of two, in case the collection itself is failing.
    if (gap < MIN_STALL || (gap & (gap - 1)) !== 0 || this.#cost > this.#safeFuel) return;
    if (this.#unswept * gap * FUEL_PER_UNIT <= this.#cost) return;
    this.#collect();
    this.#span = 1;
  }

  /**
   * Runs after the commands of a call, and performs a step if one is due.
   * @param {number} commands
   * @param {number} bytes
   * @param {number} index The log index of the commands.
   */
  after(commands, bytes, index) {
    const gap = index - this.#index;
    const units = commands + bytes / BYTES_PER_UNIT;
    const wasDue = this.#units >= this.#pause;
    this.#index = index;
    this.#units += units;
    this.#unswept += units;
    this.#entriesSinceBatch = commands >= SAFE_BATCH_SIZE ? 0 : this.#entriesSinceBatch + Math.sign(gap);
    if (!wasDue) this.#gaps += ((gap > 1 ? 1 : 0) - this.#gaps) / 32;
    if (gap && ++this.#entries > MAX_ENTRIES && !this.#isPostponed && this.#entries * FUEL_PER_ENTRY > this.#cost) {
      this.#pause = Math.min(this.#pause, this.#units);
    }
    if (this.#units < this.#pause) return;
    if (commands >= SAFE_BATCH_SIZE) return this.#step(SAFE_BATCH_SIZE);
    // Leave a newly due step to the next call, so that a later index gap shows that the step failed.
    if (!wasDue) return;

    // If a collection seems too expensive, measure again: the heap may have stopped growing.
    this.#collects &&= this.#estimate <= this.budget;
    if (this.#cost > this.budget || this.#stepCost > this.budget) {
      if (gap === 0) this.#postpone();
    } else if (gap > 1) {
      const isUsual = this.#gaps > 0.1;
      // If gaps are common, a pseudo-random half of the calls must try anyway, or the step would never run.
      if (isUsual && Math.imul(index, 0x9e3779b1) < 0) this.#step(1);
      else this.#miss(isUsual ? MAX_USUAL_MISSES : MAX_MISSES);
    } else if (this.#stepCost <= this.#safeFuel || this.#entriesSinceBatch > MIN_UNBATCHED_ENTRIES) this.#step(1);
    // The host may be retrying a batch that the step exhausted, one command at a time. These must not fail too.
    else if (gap === 0 && this.#missed !== index) this.#miss(MAX_MISSES);
  }

  /** Runs before each query. Queries run on a copy of the instance, with more fuel than a command. */
  query() {
    if (++this.#queries < MIN_QUERIES || this.#queries < this.#cost / FUEL_PER_UNIT) return;
    this.#queries = 0;
    if (this.#estimate <= Math.min(this.#safeFuel * SAFE_BATCH_SIZE, COMMAND_FUEL * FUEL_SHARE)) this.engine.runGc();
  }

  /** The estimated fuel for a collection, assuming that the heap has kept growing at the same rate. */
  get #estimate() {
    return this.#cost + this.#rate * this.#units;
  }

  /** The fuel of the next step. */
  get #stepCost() {
    return this.#estimate * (this.#collects ? 1 : MEASUREMENT_COST);
  }

  /** @param {number} maxMisses */
  #miss(maxMisses) {
    this.#missed = this.#index;
    if (++this.#misses < maxMisses) return;
    this.#safeFuel = Math.min(this.#safeFuel, LEGACY_FUEL * FUEL_SHARE);
    this.#postpone();
    this.#warnOnce();
  }

  #postpone() {
    [this.#misses, this.#isPostponed] = [0, true];
    this.#pause = this.#units + this.#retry;
    this.#retry = Math.min(this.#retry * 4, MAX_RETRY);
  }

  #warnOnce() {
    this.warn?.();
    this.warn = undefined;
  }

  /** @param {number} paid The number of commands whose fuel is available. */
  #step(paid) {
    const factor = this.#collects ? 1 : MEASUREMENT_COST;
    if (this.#collects) this.#collect();
    else this.look();
    [this.#misses, this.#isPostponed] = [0, this.#cost > this.budget];
    // The step cost more than the old default allows, so the fsm must have a higher limit.
    if (this.#cost * factor > LEGACY_FUEL * paid * 1.5) this.#safeFuel = this.budget;
  }

  #collect() {
    this.engine.runGc();
    this.#collects = false;
    this.#live = undefined;
    [this.#pause, this.#unswept, this.#retry] = [0, 0, MIN_RETRY];
  }

  /** Measures the heap, and plans the next step. */
  look() {
    const usage = this.engine.getMemoryUsage();
    const isClean = !this.#live;
    const live = (this.#live ??= usage);
    const garbage = Math.max(usage.mallocCount - live.mallocCount, 0);
    const cost = usage.memoryUsedSize * FUEL.byte + usage.mallocCount * FUEL.allocation;
    const worst = cost + garbage * FUEL.garbage;
    const units = Math.max(this.#units, 1);
    const allowance = allowanceOf(live.mallocSize);
    if (!isClean) {
      this.#rate = Math.max(worst - this.#worst, 0) / units;
      const growth = Math.max(usage.mallocSize - this.#size, 1);
      // The growth was unexpected and may all come from the latest commands, so measure again soon.
      this.#span = growth > allowance * 2 ? 1 : units * Math.min(allowance / growth, 2);
    }
    // Collect early near the budget, because a later collection may be unaffordable.
    const isTight = worst > this.budget * 0.8 && cost <= this.budget && worst - cost > this.budget * 0.05;
    this.#collects = usage.mallocSize - live.mallocSize >= allowance || isTight;
    [this.#size, this.#cost, this.#worst, this.#units, this.#entries] = [usage.mallocSize, cost, worst, 0, 0];

    const room = Math.max((cost <= this.budget ? this.budget : this.budget * SAFE_BATCH_SIZE) - worst, 0);
    const longest = Math.max(MAX_PAUSE, cost / FUEL_PER_UNIT);
    this.#pause = this.#collects
      ? 0
      : Math.min(this.#span, longest, Math.max(room / 2, this.budget * 0.02) / (this.#rate || 1));
    if (cost > this.budget * SAFE_BATCH_SIZE) this.#pause = this.#retry;
    if (cost > this.budget) this.#warnOnce();
  }
}
