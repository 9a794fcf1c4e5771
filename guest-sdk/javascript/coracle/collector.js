// Schedules the collection of reference cycles. QuickJS frees all other garbage immediately by reference counting.
//
// Both a collection and a heap measurement visit every object. An automatic collection could start in a command that
// lacks the fuel, and then again in every later command, because a failed command is undone. The SDK therefore runs
// each step (a measurement or a collection) between commands, when its estimated cost fits. The schedule depends only
// on the log, so it is deterministic.
//
// A step can still exhaust the fuel, if the limit is lower than declared. The failed call leaves no trace, and a gap in
// the log indexes proves nothing, because refusals and messages leave gaps too. So only some log entries attempt a due
// step, chosen by a hash of their index. The other entries succeed, and lower the share of attempts. A step that fits
// runs within a few calls, and one that never fits costs a number of failures that grows only logarithmically.

/** The default of the limit `command_fuel`. */
export const COMMAND_FUEL = 4e9;

/** The default fuel limit of an fsm created by 0.2.0 or earlier. A plugin cannot query its actual limit. */
const LEGACY_FUEL = 50e6;

/** The fraction of a call's fuel that the collector may use. */
const FUEL_SHARE = 0.6;

/** A batch has the fuel of up to this many commands. If it runs out, the host retries the commands individually. */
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

/** The share of entries that first attempt a step that is known to fit, and any other step. */
const [SAFE_SHARE, RISKY_SHARE] = [15 / 16, 1 / 2];

/** After this many entries have passed over a step, about half as many attempt it. */
const PATIENCE = 4;

/** If a step fits, the probability that this many entries pass over it is below one in a billion. */
const HOPELESS_PASSES = 1_000;

/** The minimum gap in log indexes that suggests that garbage has filled the memory. */
const MIN_STALL = 4;

/** Maps a log index to a number from 0 to 1. No regular pattern of indexes avoids a range. @param {number} index */
function lotOf(index) {
  let hash = Math.imul(index ^ (index >>> 16), 0x21f0aaad);
  hash = Math.imul(hash ^ (hash >>> 15), 0x735a2d97);
  return ((hash ^ (hash >>> 15)) >>> 0) / 2 ** 32;
}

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
  /** The entries that have succeeded without attempting the step that is due. */
  #passes = 0;
  #isPostponed = false;
  /** The fuel that a step is known to have. */
  #safeFuel;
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
    if (gap && ++this.#entries > MAX_ENTRIES && !this.#isPostponed && this.#entries * FUEL_PER_ENTRY > this.#cost) {
      this.#pause = Math.min(this.#pause, this.#units);
    }
    if (this.#units < this.#pause) return;
    const isBatch = commands >= SAFE_BATCH_SIZE;
    if (!isBatch) {
      // A command that has made a step due may have used most of its fuel.
      if (!wasDue) return;
      // If a collection seems too expensive, measure again: the heap may have stopped growing.
      this.#collects &&= this.#estimate <= this.budget;
      if (this.#cost > this.budget || this.#stepCost > this.budget) return gap === 0 ? this.#postpone() : undefined;
    }
    if (this.#attempts(commands, index, gap)) this.#step(isBatch ? SAFE_BATCH_SIZE : 1);
    else if (gap > 0 && ++this.#passes === HOPELESS_PASSES) this.#warnOnce();
  }

  /** @param {number} commands @param {number} index @param {number} gap */
  #attempts(commands, index, gap) {
    const isSafe = this.#stepCost <= this.#safeFuel;
    // Batches and single commands attempt a risky step in different entries, so that the commands of a batch that has
    // run out of fuel succeed one by one.
    if (this.#passes === 0 && (commands > 1 || !isSafe)) return commands > 1;
    if (this.#passes === 0 && gap === 1) return true;
    const share = (SAFE_SHARE * PATIENCE) / (PATIENCE + this.#passes);
    return (commands > 1 ? 1 - lotOf(index) : lotOf(index)) < (isSafe ? share : Math.min(share, RISKY_SHARE));
  }

  /** The estimated fuel for a collection, assuming that the heap has kept growing at the same rate. */
  get #estimate() {
    return this.#cost + this.#rate * this.#units;
  }

  /** The fuel of the next step. */
  get #stepCost() {
    return this.#estimate * (this.#collects ? 1 : MEASUREMENT_COST);
  }

  #postpone() {
    this.#isPostponed = true;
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
    [this.#passes, this.#isPostponed] = [0, this.#cost > this.budget];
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
