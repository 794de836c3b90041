// Node.js 20 warns about a signal with more than ten listeners, and workers share one among all their jobs.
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

const GRACE_MS = 1000;

/** Lets an aborted call give back what it has got. If that takes long, as in an outage, it goes on unobserved. */
export async function withGrace<T>(signal: AbortSignal | undefined, call: Promise<T>): Promise<T> {
  if (!signal) return call;
  let timer: NodeJS.Timeout | undefined;
  let stop = () => {};
  const late = new Promise<never>((_, reject) => {
    stop = onAbort(signal, () => (timer = setTimeout(reject, GRACE_MS, signal.reason)));
  });
  try {
    return await Promise.race([call, late]);
  } finally {
    stop();
    clearTimeout(timer);
  }
}
