import { NotAppliedError } from "../errors.js";
import { afterThisIteration, type Cancel, performance } from "../timers.js";
import { keyIn, NO_KEY } from "../types/request.js";
import type { Clock } from "./clock.js";

// Of queued calls that have a key. Their responses lengthen an event loop iteration, and every request needs a few.
const MAX_PER_TURN = 16;

type Waiter = () => void;
type Send<T> = (deadline: number) => Promise<T>;

/**
 * Holds back calls that would each need a TLS handshake, because hundreds at once block the event loop for seconds.
 * Calls without a key, such as releases and renewals, go first. Keys go round-robin, so a flood delays only itself.
 */
export class ConnectionQueue {
  readonly #clock: Clock;
  readonly #hasRoom: () => boolean;
  readonly #byKey = new Map<string, Set<Waiter>>(); // in round-robin order
  #answeredAt = -Infinity; // on the clock
  #isFailing = false;
  #isFlushDue = false;

  constructor(clock: Clock, hasRoom: () => boolean) {
    this.#clock = clock;
    this.#hasRoom = hasRoom;
  }

  /**
   * Calls `send` when there is room, with a deadline that may be later. While the cluster answers other calls, the wait
   * doesn't count toward the timeout, or a flood would look like an outage and fail open.
   */
  run<T>(body: string, deadline: number, sendBy: number, send: Send<T>): Promise<T> {
    const hasBacklog = this.#byKey.size > 0 && this.#byKey.has(keyIn(body));
    if (!hasBacklog && this.#hasRoom()) return send(deadline);
    const [key, since] = [keyIn(body), this.#clock.now()];
    const extended = () => deadline + Math.max(this.#answeredAt - since, 0);
    return new Promise((resolve, reject) => {
      let cancelCheck: Cancel | undefined;
      const waiter = () => {
        cancelCheck?.();
        resolve(send(extended()));
      };
      const checkTime = () => {
        cancelCheck?.();
        const leftMs = Math.min(extended() - this.#clock.now(), sendBy - performance.now());
        if (leftMs > 0) {
          cancelCheck = this.#clock.after(leftMs, checkTime);
        } else {
          this.#remove(key, waiter);
          reject(new NotAppliedError("unavailable", "the call timed out before it was sent", { retryable: true }));
        }
      };
      this.#byKey.set(key, (this.#byKey.get(key) ?? new Set<Waiter>()).add(waiter));
      checkTime();
      this.wake();
    });
  }

  /** A node has answered a call, other than with an outage. */
  answered(): void {
    this.#answeredAt = this.#clock.now();
    this.#isFailing = false;
  }

  /** An attempt got no answer, or an outage. */
  failed(): void {
    this.#isFailing = true;
  }

  /** A handshake is complete. That proves nothing after a failure, because a load balancer needs no node for it. */
  connected(): void {
    if (!this.#isFailing) this.answered();
  }

  /** There may be room. The flush waits until the cluster knows whether a failed attempt makes it change nodes. */
  wake(): void {
    if (this.#isFlushDue || this.#byKey.size === 0) return;
    this.#isFlushDue = true;
    afterThisIteration(() => this.#flush());
  }

  #flush(): void {
    this.#isFlushDue = false;
    while (this.#byKey.has(NO_KEY) && this.#hasRoom()) this.#sendFirst(NO_KEY);
    let sent = 0;
    for (const key of this.#byKey.keys()) { // it also visits the keys that move to the end
      if (!this.#hasRoom()) return;
      if (sent++ === MAX_PER_TURN) return this.wake();
      this.#sendFirst(key);
    }
  }

  #sendFirst(key: string): void {
    const waiters = this.#byKey.get(key)!;
    const [first] = waiters;
    this.#byKey.delete(key);
    this.#byKey.set(key, waiters); // it moves to the back
    this.#remove(key, first!);
    first!();
  }

  #remove(key: string, waiter: Waiter): void {
    const waiters = this.#byKey.get(key)!;
    waiters.delete(waiter);
    if (waiters.size === 0) this.#byKey.delete(key);
  }
}
