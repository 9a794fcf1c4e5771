// Polls while a page is open and its tab is visible.

const wakers = new EventTarget();

/** Wakes all polling loops immediately. Call it after a change. */
export function refresh() {
  wakers.dispatchEvent(new Event("wake"));
}

document.addEventListener("visibilitychange", refresh);

/**
 * Runs `step` until `signal` aborts, never twice at once.
 * @param {AbortSignal} signal @param {number} intervalMs @param {() => Promise<unknown>} step Handles its own failures.
 */
export async function repeat(signal, intervalMs, step) {
  while (!signal.aborted) {
    const { promise: woken, resolve: wake } = Promise.withResolvers();
    // Listen before running the step: a response that is already in flight may predate the change.
    wakers.addEventListener("wake", wake);
    if (!document.hidden) await step();
    const timer = setTimeout(wake, intervalMs);
    await woken;
    clearTimeout(timer);
    wakers.removeEventListener("wake", wake);
  }
}
