// Node.js 20 warns if a signal has more than ten listeners, and workers share one signal among all their jobs.
const callbacks = new WeakMap<AbortSignal, Set<() => void>>();

/** Calls `callback` when `signal` aborts, or at once if it has. It returns a function that you must call at the end. */
export function onAbort(signal: AbortSignal | undefined, callback: () => void): () => void {
  if (signal?.aborted) callback();
  if (!signal || signal.aborted) return () => {};
  const all = callbacks.get(signal) ?? new Set();
  if (!callbacks.has(signal)) signal.addEventListener("abort", () => all.forEach((each) => each()));
  callbacks.set(signal, all.add(callback));
  return () => all.delete(callback);
}

/**
 * Rejects as soon as `signal` aborts, while `call` goes on and gives back what it gets. Once it has called `keep`, its
 * caller waits for it whatever the signal does.
 */
export function unlessAborted<T>(signal: AbortSignal | undefined, call: (keep: () => void) => Promise<T>): Promise<T> {
  return new Promise((resolve, reject) => {
    const keep = onAbort(signal, () => reject(signal?.reason as Error));
    void call(keep).then(resolve, reject).finally(keep);
  });
}
