import { onAbort } from "./abort.js";
import { type Decision, type Turn, turns } from "./decision.js";
import { closedError, DeniedError, isOutage, type RlstoreError } from "./errors.js";
import type { Budget } from "./request.js";
import { after, performance } from "./timers.js";

const POLL_MS = 50; // how often the first call of a line asks for a permit
const MAX_REFUNDS = 32; // in flight; each needs a connection, and thousands of sleepers may wake at once

export interface WaitOptions {
  /** Wait up to this long, at most a day. The wait doesn't count toward the client's `timeoutMs`. */
  maxWaitMs?: number;
  /** The call throws the signal's reason at once, and gives back a turn, a permit or a take with a receipt. */
  signal?: AbortSignal;
}

/** Names a key's bucket. `key` comes last, because it may contain anything. */
export function bucketName({ policy, key }: Budget, anonymous: boolean = false): string {
  return `${policy}${anonymous ? ":anonymous" : ""} ${key}`;
}

/** A call that waits. */
class Waiter {
  readonly buckets: string[];
  /** A bucket was paused, or has a free permit. */
  hasNews = false;
  wake = () => {};

  constructor(buckets: string[]) {
    this.buckets = buckets;
  }

  /** Sleeps until a time of `performance.now()`, or until it is woken. */
  nap(until: number): Promise<void> {
    return new Promise((resolve) => {
      const cancel = after(Math.ceil(until - performance.now()), resolve);
      this.wake = () => resolve(cancel());
    });
  }

  tell(): void {
    this.hasNews = true;
    this.wake();
  }
}

/** The calls for the permits of one bucket, in order. The store keeps no queue for them, so only the first one asks. */
class Line extends Set<Waiter> {
  denial?: DeniedError;

  get first(): Waiter | undefined {
    return this.values().next().value;
  }
}

/** The takes of a client that wait for their turns, and its calls that wait for permits. */
export class Waiting {
  readonly #takes = new Set<Waiter>();
  readonly #lines = new Map<string, Line>();
  readonly #epochs = new Map<number, number>(); // by shard: when its cluster time was 0, as far as the answers tell
  readonly #nextRefunds: (() => void)[] = [];
  #refunds = 0;
  readonly #onError: (error: RlstoreError) => void;
  #closed = false;

  /** `onError` is told if a turn can't be given back. */
  constructor(onError: (error: RlstoreError) => void) {
    this.#onError = onError;
  }

  /**
   * Asks for a turn, and sleeps until it has come. After a pause of one of the buckets, it asks again. It calls `keep`
   * once it no longer heeds the signal.
   */
  async take(
    buckets: string[],
    { maxWaitMs = 0, signal, keep }: WaitOptions & { keep: () => void },
    ask: (maxWaitMs: number, again: boolean) => Promise<Decision>,
    giveBack: (decision: Decision) => Promise<unknown>,
  ): Promise<Decision> {
    const [me, end] = [new Waiter(buckets), performance.now() + maxWaitMs];
    const stop = onAbort(signal, () => me.wake());
    this.#takes.add(me);
    try {
      for (let again = false; ; again = true) {
        this.#checkWanted(signal);
        me.hasNews = false;
        const sent = performance.now();
        const decision = await ask(again ? Math.max(Math.ceil(end - sent), 1) : maxWaitMs, again);
        if (!decision.allowed) return decision;
        const turn = turns.get(decision);
        const goesAt = turn ? this.#timeOf(turn, sent) + turn.waitMs : sent;
        const isDisturbed = () => signal?.aborted || (turn && (me.hasNews || this.#closed));
        while (!isDisturbed() && performance.now() < goesAt) await me.nap(goesAt);
        if (!isDisturbed()) {
          keep();
          return decision;
        }
        await this.#refund(() => giveBack(decision));
      }
    } finally {
      this.#takes.delete(me);
      stop();
    }
  }

  /** Calls `ask` until it no longer throws a `DeniedError`, or the time is up. */
  async permit<T>(bucket: string, priority: boolean, options: WaitOptions, ask: () => Promise<T>): Promise<T> {
    const { maxWaitMs = 0, signal } = options;
    const [me, end, name] = [new Waiter([bucket]), performance.now() + maxWaitMs, `${priority} ${bucket}`];
    const line = this.#lines.get(name) ?? new Line();
    const stop = onAbort(signal, () => me.wake());
    this.#lines.set(name, line.add(me));
    try {
      for (let askAt = 0; ; ) {
        this.#checkWanted(signal);
        const now = performance.now();
        if (now >= end && line.denial && (askAt > 0 || line.first !== me)) throw line.denial;
        if (now < end && (line.first !== me || (now < askAt && !me.hasNews))) {
          await me.nap(line.first === me ? Math.min(askAt, end) : end);
          continue;
        }
        me.hasNews = false;
        try {
          return await ask();
        } catch (error) {
          if (!(error instanceof DeniedError)) throw error;
          line.denial = error;
          askAt = performance.now() + Math.min(Math.max(error.decision.retryAfterMs, 1), POLL_MS);
        }
      }
    } finally {
      line.delete(me);
      if (line.size === 0) this.#lines.delete(name);
      line.first?.wake();
      stop();
    }
  }

  /** Makes the sleepers of a bucket ask again. */
  paused(bucket: string): void {
    for (const waiter of this.#takes) if (waiter.buckets.includes(bucket)) waiter.tell();
  }

  /** Lets the first calls for a bucket's permits ask at once. */
  released(bucket: string): void {
    for (const priority of [true, false]) this.#lines.get(`${priority} ${bucket}`)?.first?.tell();
  }

  /** Ends all waits. */
  close(): void {
    this.#closed = true;
    for (const waiters of [this.#takes, ...this.#lines.values()]) for (const waiter of waiters) waiter.wake();
  }

  /** The latest goes first, because a queue gets shorter from its end. In an outage, they don't time out in turn. */
  async #refund(send: () => Promise<unknown>): Promise<void> {
    if (++this.#refunds > MAX_REFUNDS) await new Promise<void>((resolve) => this.#nextRefunds.push(resolve));
    try {
      await send();
    } catch (error) {
      if (isOutage(error as RlstoreError)) for (const start of this.#nextRefunds.splice(0)) start();
      this.#onError(error as RlstoreError);
    } finally {
      this.#refunds--;
      this.#nextRefunds.pop()?.();
    }
  }

  #checkWanted(signal?: AbortSignal): void {
    signal?.throwIfAborted();
    if (this.#closed) throw closedError();
  }

  /**
   * Returns when the store has decided. A wait counts from then: if its answer was slow, say because the leader has
   * failed, the take would otherwise go ahead together with later ones.
   */
  #timeOf({ shard, timeMs }: Turn, sent: number): number {
    const received = performance.now();
    if (shard === 0) return received;
    const decided = Math.min(Math.max((this.#epochs.get(shard) ?? Infinity) + timeMs, sent), received);
    this.#epochs.set(shard, decided - timeMs);
    return decided;
  }
}
