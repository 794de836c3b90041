import { after, afterThisIteration, performance } from "../timers.js";

// A call gets at least this many event loop iterations, however long they take. Connecting with TLS needs about six.
const MIN_ITERATIONS = 20;

/**
 * Measures the time that counts against the cluster. While this process blocks its event loop, it can neither send a
 * request nor read an answer, so the clock stands still. It notices that from a timer that fires late.
 *
 * Each loop iteration still counts a little, so that calls also time out in a process that is always busy.
 */
export class Clock {
  readonly #maxStepMs: number; // the most that the clock advances between two ticks
  #ticking = false;
  #users = 0;
  #tickedAt = 0; // a time of `performance.now()`
  #time = 0; // this clock's time at that tick

  /** `shortestMs` is the shortest timeout that the clock must measure. */
  constructor(shortestMs: number) {
    this.#maxStepMs = Math.max(shortestMs / MIN_ITERATIONS, 2);
  }

  /** Keeps the clock running until the matching {@link release}. An idle client has no timer. */
  acquire(): void {
    this.#users++;
    if (this.#ticking) return;
    this.#tickedAt = performance.now();
    this.#tick();
  }

  release(): void {
    this.#users--;
  }

  /** Returns the clock's time in milliseconds. `real` is the current `performance.now()`. */
  now(real: number = performance.now()): number {
    return this.#time + Math.min(real - this.#tickedAt, this.#maxStepMs);
  }

  /** Calls `expire` after `ms` on this clock. It returns a function that you must call at the end, which cancels it. */
  after(ms: number, expire: () => void): () => void {
    this.acquire();
    const end = this.now() + ms;
    let canceled = false;
    const check = () => {
      const leftMs = end - this.now();
      if (leftMs > 0) stop = after(Math.ceil(leftMs), check);
      else afterThisIteration(() => canceled || expire()); // timers run before the loop reads what has arrived
    };
    let stop = after(ms, check);
    return () => {
      if (!canceled) this.release();
      canceled = true;
      stop();
    };
  }

  #tick(): void {
    const real = performance.now();
    this.#time = this.now(real);
    this.#tickedAt = real;
    this.#ticking = this.#users > 0;
    if (this.#ticking) after(Math.floor(this.#maxStepMs / 2), () => this.#tick(), { keepsAlive: false });
  }
}
