// Warns if a machine keeps part of a row after a call and changes it. This covers objects that JavaScript cannot
// freeze, such as byte arrays.

/** The maximum total length of the copies kept for comparison. Beyond this limit, the oldest are dropped. */
const MAX_CHARACTERS = 1 << 20;

/** The characters that count for each part in addition to its copy. */
const OVERHEAD = 64;

/** The characters that a command compares on average, so that the cost does not grow with the state. */
const CHARACTERS_PER_COMMAND = 256;

export class KeptParts {
  /** @type {WeakRef<object>[]} */
  #released = [];
  /** @type {Map<WeakRef<object>, string>} The parts and their copies, in the order of their next comparison. */
  #copies = new Map();
  #characters = 0;
  #allowance = 0;
  #hasWarned = false;

  /** @param {string} table @param {(part: object) => string} encode */
  constructor(table, encode) {
    this.table = table;
    this.encode = encode;
  }

  /** @param {object} part */
  add(part) {
    this.#released.push(new WeakRef(part));
  }

  /** Call this after a command has released its rows. QuickJS has then freed the parts that the state does not keep. */
  check() {
    if (this.#copies.size > 0) this.#compareNext();
    if (this.#released.length === 0) return;
    for (const reference of this.#released.splice(0)) {
      const copy = this.#copyOf(reference);
      if (copy === undefined) continue;
      while (this.#characters > MAX_CHARACTERS) this.#shift();
      this.#push(reference, copy);
    }
  }

  #compareNext() {
    this.#allowance = Math.min(this.#allowance, 0) + CHARACTERS_PER_COMMAND;
    for (let left = this.#copies.size; left > 0 && this.#allowance > 0; left--) {
      const [reference, before] = this.#shift();
      const after = this.#copyOf(reference);
      if (after === undefined) continue;
      if (!this.#hasWarned) this.#warnOfKeeping();
      this.#allowance -= before.length + OVERHEAD;
      if (after === before) this.#push(reference, before);
      else {
        const remedy = "To update the table, fetch the row again. To keep a separate value, make a deep copy";
        console.warn(`a part of a row was changed after its command, which does not change ${this.table}. ${remedy}`);
      }
    }
  }

  #warnOfKeeping() {
    this.#hasWarned = true;
    // Node.js frees objects late, so a part that is still alive in a unit test may not be kept.
    const probe = new WeakRef({});
    if (probe.deref()) return;
    console.warn(
      `the machine keeps a part of a row of ${this.table} after its command. Changing that part never changes the ` +
        "table, and is not detected after an upgrade or a restore: keep the key or a copy",
    );
  }

  /** @param {WeakRef<object>} reference */
  #copyOf(reference) {
    const part = reference.deref();
    try {
      return part && this.encode(part);
    } catch (error) {
      // A change may have made the part unsavable, which must not fail an unrelated command.
      return String(error);
    }
  }

  /** @param {WeakRef<object>} reference @param {string} copy */
  #push(reference, copy) {
    this.#copies.set(reference, copy);
    this.#characters += copy.length + OVERHEAD;
  }

  #shift() {
    const [first] = this.#copies;
    this.#copies.delete(first[0]);
    this.#characters -= first[1].length + OVERHEAD;
    return first;
  }
}
