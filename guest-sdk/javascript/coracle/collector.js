// Decides when cycles are collected. QuickJS frees all else at once, by counting references.
//
// Its collector looks at every object in one go, and so does its count of the memory. Left to itself it would run in a
// command that has not the fuel for that, and again in each later one, since a failed command is undone. So it runs
// only between commands, where its estimated cost fits. All that decides this is in the log.

/** The default of the limit `command_fuel`. */
export const COMMAND_FUEL = 50e6;

/** The part of a call's fuel that is not left to its commands. */
const SHARE = 0.6;

/** A group of this many commands has the fuel of all of them. If it runs out, they are repeated one by one, and none fails. */
const GROUP = 4;

/** What a collection costs for a byte in use, for an allocation, and for one that it frees. Measured in fuel. */
const FUEL = { byte: 6, allocation: 15, garbage: 450 };

/** What a look at the heap costs, as a part of a collection. */
const LOOK = 0.6;

// Time is counted in work: a command is one unit, and so are this many of its bytes.
const BYTES_PER_UNIT = 32;
/** Most units between two looks at a small heap. */
const MAX_PAUSE = 2_048;
/** A larger heap is looked at once for each such part of the cost of its collection. */
const FUEL_PER_UNIT = 2_000;
/** The same two in entries of the log. Commands that come alone are slow anyway, so they can afford more looks. */
const [MAX_ENTRIES, FUEL_PER_ENTRY] = [20, 100_000];
/** Units between attempts that are not expected to fit, at first and at most. The operator may have raised the limit. */
const [MIN_RETRY, MAX_RETRY] = [2 ** 16, 2 ** 22];

/** After so many entries that may have failed for a step, only groups take steps. */
const MAX_MISSES = 2;

/** Fewest queries between two collections. */
const MIN_QUERIES = 256;

/** A collection is due when the heap has grown by a quarter, and by this many bytes. */
const MIN_GROWTH = 128 * 1024;

/** @typedef {{ mallocSize: number, mallocCount: number, memoryUsedSize: number }} Usage */
/** @typedef {{ getMemoryUsage(): Usage, runGc(): void }} Engine */

export class Collector {
  /** @type {Usage | undefined} What was in use behind the last collection. */
  #live;
  #size = 0;
  /** The fuel of a collection at the last look: if it frees nothing, if it frees all that is new, and what a unit adds to that. */
  #cost = 0;
  #worst = 0;
  #rate = 0;
  /** Units since the last look, and when the next step is due. */
  #units = 0;
  #pause = 0;
  #entries = 0;
  #retry = MIN_RETRY;
  #collects = false;
  #index = 0;
  /** Since the last group, an entry has come command by command. */
  #areAlone = false;
  #misses = 0;
  #queries = 0;
  /** The units in which the heap grows by what is allowed. It doubles at most, so a machine is watched closely at first. */
  #span = 1;

  /** @param {Engine} engine @param {number} fuel Of one call. @param {() => void} warn Called once if that is too little. */
  constructor(engine, fuel, warn) {
    this.engine = engine;
    this.budget = fuel * SHARE;
    /** @type {(() => void) | undefined} */
    this.warn = warn;
  }

  /**
   * Call it behind the commands of a call.
   * @param {number} commands
   * @param {number} bytes
   * @param {number} index Of their entry.
   */
  after(commands, bytes, index) {
    const step = index - this.#index;
    const before = this.#units;
    this.#index = index;
    this.#units = before + commands + bytes / BYTES_PER_UNIT;
    if (step && ++this.#entries > MAX_ENTRIES && this.#cost <= this.budget && this.#entries * FUEL_PER_ENTRY > this.#cost) {
      this.#pause = Math.min(this.#pause, this.#units);
    }
    if (commands > 1) this.#areAlone = false;
    if (step && this.#units < this.#pause) return;

    const wasDue = before >= this.#pause;
    const fits = this.#cost <= this.budget && this.#estimate * LOOK <= this.budget;
    // A second call for one entry: its group has failed. If commands have become that heavy, the heap may grow fast.
    // Several commands in such a call are those behind a refusal that was undone.
    const isRepeated = step === 0 && commands === 1;
    if (isRepeated && !this.#areAlone && fits && !wasDue) this.#pause = 0;
    this.#areAlone ||= isRepeated;
    if (this.#units < this.#pause) return;

    if (commands >= GROUP) this.#step();
    else if (!fits) {
      if (step === 0) this.#postpone();
    } else if (wasDue && step > 1) {
      // An entry is missing. If it has failed for this step, not all that follow may fail, too.
      if (++this.#misses === MAX_MISSES) this.#cost = Infinity;
    } else if (wasDue || step === 0) {
      // Only another look tells whether the heap has gone on growing.
      this.#collects &&= this.#estimate <= this.budget;
      this.#step();
    }
  }

  /** Call it for each query. They run on a copy of the instance, with ten times the fuel of a command. */
  query() {
    if (++this.#queries < MIN_QUERIES || this.#queries < this.#cost / FUEL_PER_UNIT) return;
    this.#queries = 0;
    if (this.#estimate <= COMMAND_FUEL * GROUP) this.engine.runGc();
  }

  /** The fuel of a collection, if the heap has gone on growing as it did. */
  get #estimate() {
    return this.#cost + this.#rate * this.#units;
  }

  #postpone() {
    this.#pause = this.#units + this.#retry;
    this.#retry = Math.min(this.#retry * 2, MAX_RETRY);
  }

  #step() {
    this.#misses = 0;
    if (!this.#collects) return this.look();
    this.engine.runGc();
    this.#collects = false;
    this.#live = undefined;
    this.#retry = MIN_RETRY;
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
    const allowance = Math.max(live.mallocSize / 4, MIN_GROWTH);
    if (!isClean) {
      this.#rate = Math.max(worst - this.#worst, 0) / units;
      const growth = Math.max(usage.mallocSize - this.#size, 1);
      // So much was not expected, and may all have come with the last commands.
      this.#span = growth > allowance * 2 ? 1 : units * Math.min(allowance / growth, 2);
    }
    // Near the end of the budget, what is not collected now may never be.
    const isTight = worst > this.budget * 0.8 && cost <= this.budget && worst - cost > this.budget * 0.05;
    this.#collects = usage.mallocSize - live.mallocSize >= allowance || isTight;
    [this.#size, this.#cost, this.#worst, this.#units, this.#entries] = [usage.mallocSize, cost, worst, 0, 0];

    const room = Math.max((cost <= this.budget ? this.budget : this.budget * GROUP) - worst, 0);
    const longest = Math.max(MAX_PAUSE, cost / FUEL_PER_UNIT);
    this.#pause = this.#collects ? 0 : Math.min(this.#span, longest, Math.max(room / 2, this.budget * 0.02) / (this.#rate || 1));
    if (cost > this.budget * GROUP) this.#pause = this.#retry;
    if (cost > this.budget) {
      this.warn?.();
      this.warn = undefined;
    }
  }
}
