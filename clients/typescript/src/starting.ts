// Holds back the commands of this program until the watches that were created before them are established.

import type { Cluster } from "./cluster.js";
import { onAbort } from "./signals.js";

/** The longest delay that `setTimeout` accepts, in milliseconds. */
const MAX_DELAY = 2 ** 31 - 1;

/** The starts in progress by fsm. All clients share them, because each generated client may have its own client. */
const starts = new Map<string, Set<Promise<unknown>>>();

const keyOf = (cluster: Cluster, fsm: string): string => JSON.stringify([cluster.settings.endpoints[0], fsm]);

/** Records the start of a watch until it succeeds or fails. */
export function trackStart(cluster: Cluster, fsm: string, start: Promise<void>): void {
  const key = keyOf(cluster, fsm);
  const all = starts.get(key) ?? new Set();
  const forget = () => all.delete(ended) && all.size === 0 && starts.delete(key);
  const ended: Promise<unknown> = start.then(forget, forget);
  starts.set(key, all.add(ended));
}

/**
 * Waits for the watches of the fsm that are starting now, but not beyond the deadline or an abort. Resolves to whether
 * all of them have started or failed. Returns undefined if there are none.
 */
export function startingWatches(
  cluster: Cluster,
  fsm: string,
  deadline: number,
  signal?: AbortSignal,
): Promise<boolean> | undefined {
  const all = starts.size > 0 && starts.get(keyOf(cluster, fsm));
  if (!all) return undefined;
  return new Promise((resolve) => {
    const end = (hasEnded: boolean) => (clearTimeout(timer), stopListening?.(), resolve(hasEnded));
    const timer = setTimeout(end, signal?.aborted ? 0 : Math.min(deadline - performance.now(), MAX_DELAY), false);
    const stopListening = signal && onAbort(signal, () => end(false));
    void Promise.all(all).then(() => end(true));
  });
}

export const WATCH_IS_STARTING = { code: "busy", detail: "timed out waiting for a watch of the fsm to start" };
