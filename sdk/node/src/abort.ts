// Workers share one signal among all their jobs, and adding or removing a listener scans all of the signal's listeners.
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

/** The names and codes of the errors that interrupt a response when its caller disconnects. */
const HANG_UPS = new Set<unknown>([
  "AbortError",
  "APIUserAbortError", // the SDKs of OpenAI and Anthropic
  "ResponseAborted", // Next.js
  "ERR_CANCELED", // axios
  "ERR_INVALID_STATE", // a write to a canceled web stream
  "ERR_STREAM_DESTROYED",
  "ERR_STREAM_PREMATURE_CLOSE",
  "ERR_STREAM_UNABLE_TO_PIPE",
]);

/** Reports whether work has failed because its caller left. A timeout is the server's failure, so it doesn't count. */
export function isHangUp(error: unknown, signal?: AbortSignal): boolean {
  const causes = [error, (error as Error | undefined)?.cause, signal?.reason] as (NodeJS.ErrnoException | undefined)[];
  const names = causes.flatMap((cause) => [cause?.name, cause?.constructor?.name, cause?.code]);
  if (names.includes("TimeoutError")) return false;
  return Boolean(signal?.aborted) || names.some((name) => HANG_UPS.has(name));
}
