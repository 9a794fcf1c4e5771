// Many calls may share one signal. It gets one listener for all, since Node.js warns of more than ten.

const listeners = new WeakMap<AbortSignal, Set<() => void>>();

/** Calls `listener` when the signal is aborted, until the function that it gives is called. */
export function onAbort(signal: AbortSignal, listener: () => void): () => void {
  const all = listeners.get(signal) ?? new Set();
  if (!listeners.has(signal)) {
    listeners.set(signal, all);
    signal.addEventListener("abort", tell, { once: true });
  }
  all.add(listener);
  return () => {
    if (!all.delete(listener) || all.size > 0) return;
    // A listener would keep a signal of `AbortSignal.timeout` or `any` alive.
    listeners.delete(signal);
    signal.removeEventListener("abort", tell);
  };
}

function tell(this: AbortSignal): void {
  for (const listener of listeners.get(this) ?? []) listener();
}
