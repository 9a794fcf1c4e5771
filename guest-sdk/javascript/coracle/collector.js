// Schedules the collection of reference cycles. QuickJS frees all other garbage immediately by reference counting.
//
// Both a collection and a heap measurement visit every object. An automatic collection could start in a command that
// lacks the fuel, and then again in every later command, because a failed command is undone. The SDK therefore runs
// each step (a measurement or a collection) between commands, on fuel that the host lends for this purpose. The
// schedule depends only on the log, so it is deterministic.

/** The fuel cost of a collection per byte in use, and per allocation. It determines only how often steps run. */
const FUEL = { byte: 6, allocation: 15 };

// Intervals are measured in units of work: one unit per command, plus one for this many command bytes.
const BYTES_PER_UNIT = 32;
/** The maximum number of work units between two measurements of a small heap. */
const MAX_PAUSE = 2_048;
/** For a large heap, the interval in work units is the cost of a collection divided by this number. */
const FUEL_PER_UNIT = 10_000;
/** `MAX_PAUSE` and `FUEL_PER_UNIT` for log entries. Unbatched commands are slow anyway, so they measure more often. */
const [MAX_ENTRIES, FUEL_PER_ENTRY] = [20, 100_000];

/** The minimum gap in log indexes that suggests that garbage has filled the memory. */
const MIN_STALL = 4;

/** Returns the heap growth that triggers a collection: a quarter, or an eighth of a large heap. @param {number} live */
const allowanceOf = (live) => Math.max(live / 8, Math.min(live / 4, 8 << 20), 128 << 10);

/** @typedef {{ mallocSize: number, mallocCount: number, memoryUsedSize: number }} Usage */
/** @typedef {{ getMemoryUsage(): Usage, runGc(): void }} Engine */
/** @typedef {{ beginCollection(): void, endCollection(): void }} Lender */

export class Collector {
  /** @type {number | undefined} The heap size after the last collection. */
  #live;
  /** The heap size, and the fuel for a collection, at the last measurement. */
  #size = 0;
  #cost = 0;
  /** Work units since the last measurement. The next step is due when they reach `#pause`. */
  #units = 0;
  #pause = 0;
  #entries = 0;
  #collects = false;
  #index = 0;
  /** Units since the last collection. */
  #unswept = 0;
  /** The expected work units until a collection is due. It at most doubles, so early measurements are frequent. */
  #span = 1;

  /**
   * @param {Engine} engine
   * @param {Lender} host
   */
  constructor(engine, host) {
    this.engine = engine;
    this.host = host;
  }

  /**
   * Runs before the commands of a call. Recovers from garbage that has filled the memory, in which case no call reaches
   * `after`. A gap with another cause, such as refusals, only brings a collection forward.
   * @param {number} index The log index of the commands.
   */
  before(index) {
    const gap = index - this.#index;
    // Try only when the gap is a power of two, because a call that fails or refuses undoes its collection too.
    if (gap < MIN_STALL || (gap & (gap - 1)) !== 0) return;
    if (this.#unswept * gap * FUEL_PER_UNIT <= this.#cost) return;
    this.#collects = true;
    this.#step();
    this.#span = 1;
  }

  /**
   * Runs after the commands of a call, and performs a step if one is due.
   * @param {number} commands
   * @param {number} bytes
   * @param {number} index The log index of the commands.
   */
  after(commands, bytes, index) {
    const units = commands + bytes / BYTES_PER_UNIT;
    this.#units += units;
    this.#unswept += units;
    if (index !== this.#index) this.#entries++;
    this.#index = index;
    const isOverdue = this.#entries > MAX_ENTRIES && this.#entries * FUEL_PER_ENTRY > this.#cost;
    if (isOverdue || this.#units >= this.#pause) this.#step();
  }

  #step() {
    this.host.beginCollection();
    if (this.#collects) this.#collect();
    else this.look();
    this.host.endCollection();
  }

  #collect() {
    this.engine.runGc();
    [this.#collects, this.#live, this.#pause, this.#unswept] = [false, undefined, 0, 0];
  }

  /** Measures the heap, and plans the next step. */
  look() {
    const { mallocSize, mallocCount, memoryUsedSize } = this.engine.getMemoryUsage();
    const isClean = this.#live === undefined;
    const live = (this.#live ??= mallocSize);
    const allowance = allowanceOf(live);
    if (!isClean) {
      const growth = Math.max(mallocSize - this.#size, 1);
      // The growth was unexpected and may all come from the latest commands, so measure again soon.
      this.#span = growth > allowance * 2 ? 1 : Math.max(this.#units, 1) * Math.min(allowance / growth, 2);
    }
    this.#collects = mallocSize - live >= allowance;
    this.#cost = memoryUsedSize * FUEL.byte + mallocCount * FUEL.allocation;
    [this.#size, this.#units, this.#entries] = [mallocSize, 0, 0];
    this.#pause = this.#collects ? 0 : Math.min(this.#span, Math.max(MAX_PAUSE, this.#cost / FUEL_PER_UNIT));
  }
}
