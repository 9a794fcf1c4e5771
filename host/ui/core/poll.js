// Repeats work while a page is open and somebody can see it.

const wakers = new EventTarget();

/** Ends every pause, because something has changed. */
export function refresh() {
  wakers.dispatchEvent(new Event("wake"));
}

document.addEventListener("visibilitychange", refresh);

/**
 * Runs `step` until `signal` aborts, never twice at once.
 * @param {AbortSignal} signal @param {number} pauseMs @param {() => Promise<unknown>} step Handles its own failures.
 */
export async function repeat(signal, pauseMs, step) {
  while (!signal.aborted) {
    const { promise: woken, resolve: wake } = Promise.withResolvers();
    // Listening begins first: an answer that is under way may be older than the change.
    wakers.addEventListener("wake", wake);
    if (!document.hidden) await step();
    const timer = setTimeout(wake, pauseMs);
    await woken;
    clearTimeout(timer);
    wakers.removeEventListener("wake", wake);
  }
}
