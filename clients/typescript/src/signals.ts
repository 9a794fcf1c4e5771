// Lets many calls share one listener on an AbortSignal, because Node.js warns about more than ten listeners.

const listeners = new WeakMap<AbortSignal, Set<() => void>>();

/** Calls `listener` when the signal is aborted. Returns a function that removes the listener. */
export function onAbort(signal: AbortSignal, listener: () => void): () => void {
  const all = listeners.get(signal) ?? new Set();
  if (!listeners.has(signal)) {
    listeners.set(signal, all);
    signal.addEventListener("abort", notifyListeners, { once: true });
  }
  all.add(listener);
  return () => {
    if (!all.delete(listener) || all.size > 0) return;
    // A listener would keep a signal of `AbortSignal.timeout` or `any` alive.
    listeners.delete(signal);
    signal.removeEventListener("abort", notifyListeners);
  };
}

function notifyListeners(this: AbortSignal): void {
  for (const listener of listeners.get(this) ?? []) listener();
}
