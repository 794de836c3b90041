// An application's tests may install fake timers. The network still runs in real time, so the client uses real timers.
import { scheduler } from "node:timers/promises";

export { performance } from "node:perf_hooks"; // fake timers replace only the global

let real: Pick<typeof globalThis, "setTimeout" | "clearTimeout"> | undefined;
const onFakeTimers = new Set<() => void>(); // each starts a timer anew

/**
 * Keeps the real timers when it first sees them. If the package was imported under fake ones, that happens after they
 * are restored. They have dropped the client's timers then, so this starts those again.
 */
export function findRealTimers(): void {
  if (real) return;
  const sample = setTimeout(() => {});
  clearTimeout(sample);
  if (!("_idleStart" in Object(sample))) return; // only the timers of Node.js have it
  real = { setTimeout, clearTimeout };
  for (const start of onFakeTimers) start();
  onFakeTimers.clear();
}

findRealTimers();

/** Like `setTimeout`, but it returns a function that cancels the timer. */
export function after(ms: number, callback: () => void, { keepsAlive = true }: { keepsAlive?: boolean } = {}): Cancel {
  let stop: Cancel;
  const fire = () => {
    onFakeTimers.delete(start);
    callback();
  };
  const start = () => {
    const { setTimeout, clearTimeout } = real ?? globalThis;
    const timer = setTimeout(fire, Math.max(ms, 0)); // Node.js warns about a negative delay
    if (!keepsAlive) timer.unref?.();
    stop = () => clearTimeout(timer);
  };
  findRealTimers();
  start();
  if (!real) onFakeTimers.add(start);
  return () => {
    onFakeTimers.delete(start);
    stop();
  };
}

export type Cancel = () => void;

export function sleep(ms: number, options?: { keepsAlive?: boolean }): Promise<void> {
  return new Promise((resolve) => after(ms, resolve, options));
}

/** Like `setImmediate`, which fake timers replace. */
export function afterThisIteration(callback: () => unknown): void {
  void scheduler.yield().then(callback);
}
