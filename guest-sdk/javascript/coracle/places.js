// Collects errors from saving or loading a state, each with the path of the value.

/**
 * @typedef {object} Place
 * @property {Place} [up]
 * @property {string | number} [key]
 */

/** The maximum number of errors in one message. */
const MAX_FAULTS = 20;

/** The maximum number of path segments shown in a message. */
const MAX_STEPS = 12;

/** Thrown if a state cannot be saved or loaded. */
export class StateError extends Error {
  /** @type {(string | number)[]} The path of the first field that this build does not have. */
  unknownField = [];
}

/** @param {Place | undefined} place */
function keysOf(place) {
  const keys = [];
  for (; place; place = place.up) if (place.key !== undefined) keys.push(place.key);
  return keys.reverse();
}

/** @param {Place | undefined} place */
function steps(place) {
  const all = keysOf(place).map((key) =>
    /^#?[A-Za-z_$][\w$]*$/.test(String(key)) ? `.${key}` : `[${JSON.stringify(key)}]`,
  );
  return all.length > MAX_STEPS ? [...all.slice(0, MAX_STEPS / 2), " ... ", ...all.slice(-MAX_STEPS / 2)] : all;
}

/** Collects errors, so that they can be reported together. */
export class Faults {
  /** @type {Map<string, string>} */
  #lines = new Map();
  /** @type {Place | undefined} */
  #unknown = undefined;

  /** @param {Place} place @param {string} reason */
  add(place, reason) {
    if (this.#lines.size >= MAX_FAULTS) return undefined;
    const path = steps(place);
    // Report each reason only once per top-level field.
    const kind = path[0] + reason;
    if (!this.#lines.has(kind)) this.#lines.set(kind, `this${path.join("")}: ${reason}`);
    return undefined;
  }

  /** Adds the fault of a field that the build does not have. @param {Place} place @param {string} reason */
  addUnknown(place, reason) {
    this.#unknown ??= place;
    this.add(place, reason);
  }

  /** @param {string} heading */
  throwIfAny(heading) {
    if (this.#lines.size === 0) return;
    // The host shows a reason on one line.
    const error = new StateError(`${heading} ${[...this.#lines.values()].join(" | ")}`);
    error.unknownField = keysOf(this.#unknown);
    throw error;
  }
}
