// Runs harness calls one at a time. Calls are synchronous unless an `async` method is involved.

/**
 * Yields a method's return value, and resumes with the awaited value.
 * @template [Result=unknown]
 * @typedef {Generator<unknown, Result, unknown>} Steps
 */

/** @type {Promise<void> | undefined} Resolves when the last asynchronous call has finished. */
let last;

/** @param {Steps} steps */
export function inTurn(steps) {
  const outcome = last ? last.then(() => resume(steps, steps.next())) : resume(steps, steps.next());
  if (!(outcome instanceof Promise)) return outcome;
  const end = () => {
    if (last === ended) last = undefined;
  };
  const ended = outcome.then(end, end);
  last = ended;
  // Return a new promise, so that a rejection is reported if the test does not await it.
  return outcome.then();
}

/** @type {(steps: Steps, step: IteratorResult<unknown, unknown>) => unknown} */
function resume(steps, step) {
  while (!step.done && !(step.value instanceof Promise)) step = steps.next(step.value);
  if (step.done) return step.value;
  return Promise.resolve(step.value).then(
    (value) => resume(steps, steps.next(value)),
    (error) => resume(steps, steps.throw(error)),
  );
}
