import { onAbort } from "../abort.js";
import { closedError, DeniedError, isOutage, RlstoreError } from "../errors.js";
import { performance } from "../timers.js";
import { type Decision, type State, toDecision, type WireDecision, wireOf, type WireState } from "../types/decision.js";
import { bucketName, type Budget, type CostOptions, type WaitOptions } from "../types/request.js";
import { hasFailedOpen, isRefusedFor, lateGatesOf, mayPassIn, staysLate, waitMsOf } from "./gates.js";
import { Line, Waiter, type Wish } from "./line.js";

const HELD_EVERY_MS = 1000; // how often a reservation that depends on others asks what they hold
const MAX_REFUNDS = 32; // in flight; the sleepers of many keys may wake at once

/** A call that may wait, with options that have been checked. */
export interface Wait extends Budget, CostOptions, WaitOptions {
  maxWaitMs: number;
  requestId?: string | false;
  headers?: boolean;
}

/** The requests of a take that may wait. */
export interface TakeSteps {
  /** `again` says that it has given a turn back. */
  ask(maxWaitMs: number, again: boolean): Promise<Decision>;
  giveBack(decision: Decision): Promise<unknown>;
  peek(): Promise<State>;
  /** Is called once the take no longer heeds its signal. */
  keep(): void;
}

function bucketsOf(call: Budget & CostOptions): string[] {
  return [bucketName(call, call.anonymous), ...(call.also ?? []).map((each) => bucketName(each))];
}

const lineName = (buckets: string[], priority: boolean = false): string => JSON.stringify([priority, buckets]);

function isPassingOutage(error: unknown): boolean {
  return error instanceof RlstoreError && isOutage(error) && error.outcome === "not_applied";
}

/** The calls of a client that wait for turns, reservations and permits. */
export class Waiting {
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

  /** Sleeps until a take's turn has come. */
  async take(call: Wait, steps: TakeSteps): Promise<Decision> {
    const { cost, costs, requestId, headers, maxWaitMs, signal } = call;
    const terms = JSON.stringify([cost, costs, requestId, headers]);
    const inTurn = (line: Line, me: Waiter) => this.#takeInTurn(line, me, steps, call);
    const decision = await (maxWaitMs > 0 ? this.#inLine(call, { terms }, inTurn) : steps.ask(0, false));
    if (signal?.aborted && decision.allowed) await this.#refund(() => steps.giveBack(decision));
    signal?.throwIfAborted();
    steps.keep();
    return decision;
  }

  async #takeInTurn(line: Line, me: Waiter, steps: TakeSteps, { signal, requestId }: Wait): Promise<Decision> {
    const peek = () => steps.peek().catch(() => undefined);
    let [again, polls] = [false, false];
    // A short `retryAfterMs` means that the turn is a little too far off, or that the cluster gives none, as for a
    // limit with headroom. A take that doesn't wait tells which.
    const ask = async (leftMs: number) => {
      const end = performance.now() + leftMs;
      const decision = await steps.ask(polls ? 1 : Math.max(leftMs, 1), again);
      if (polls || requestId || !mayPassIn(decision, leftMs)) return decision;
      const whole = await steps.ask(1, again);
      polls = mayPassIn(whole, end - performance.now() - 1); // less what it was allowed to wait
      return polls || whole.allowed ? whole : decision;
    };
    for (;;) {
      const leftMs = await line.awaitAsk(me);
      this.#checkWanted(signal);
      let decision: Decision;
      try {
        decision = await ask(leftMs); // also if the time is up, because only the cluster can describe a denial
      } catch (error) {
        if (leftMs > 0 && isPassingOutage(error) && line.sitOutOutage(me)) continue;
        throw error;
      }
      const wire = wireOf(decision)!;
      if (hasFailedOpen(decision)) {
        if (line.keepsPace(me)) return decision;
        if (leftMs > 0) continue;
        decision = toDecision({ ...wire, allowed: false, retry_after_ms: 1000, receipt: undefined });
      }
      if (!decision.allowed && me.tooFarByMs > decision.retryAfterMs) {
        decision.retryAfterMs = Math.ceil(me.tooFarByMs);
        decision.headers["Retry-After"] = String(Math.ceil(me.tooFarByMs / 1000));
      }
      if (leftMs === 0) return decision;
      if (!decision.allowed) {
        if (!polls || !mayPassIn(decision, leftMs)) return decision;
        line.poll(me, decision.retryAfterMs);
        continue;
      }
      const holdsTurn = line.allowed(me, decision, this.#timeOf(wire, me.sent) + waitMsOf(wire));
      if (!holdsTurn || await line.awaitTurn(me, peek)) return me.turn.decision;
      await this.#refund(() => steps.giveBack(me.turn.decision));
      await line.sitOutPause(me, peek);
      again = true;
    }
  }

  /** Calls `ask` for a reservation or a permit until it no longer throws a `DeniedError`, or the time is up. */
  hold<T extends { decision: Decision }>(
    call: Wait, isPermit: boolean, ask: (isPoll: boolean) => Promise<T>,
    peekHeld: (afterMs: number, withinMs: number) => Promise<WireState>,
  ): Promise<T> {
    if (call.maxWaitMs === 0) return ask(false);
    return this.#inLine(call, { isPermit }, async (line, me) => {
      let peekAt = 0;
      const isHopeless = async (denial: Decision, leftMs: number) => {
        if (isRefusedFor(denial, leftMs)) return true;
        const late = lateGatesOf(denial, leftMs);
        if (late.length === 0 || leftMs < HELD_EVERY_MS || performance.now() < peekAt) return false;
        const peek = await peekHeld(leftMs, HELD_EVERY_MS).catch(() => undefined); // the whole line waits for it
        peekAt = performance.now() + HELD_EVERY_MS;
        return peek !== undefined && late.some((gate) => staysLate(gate, peek, me.wish));
      };
      for (;;) {
        const leftMs = await line.awaitAsk(me);
        this.#checkWanted(call.signal);
        if (leftMs === 0 && line.denial && isPermit) throw line.denial; // a smaller reservation may still pass
        try {
          const granted = await ask(line.denial !== undefined);
          line.allowed(me, granted.decision, performance.now());
          return granted;
        } catch (error) {
          if (leftMs > 0 && error instanceof DeniedError) {
            if (!isPermit && await isHopeless(error.decision, leftMs)) throw error;
            line.denial = error;
            line.poll(me, error.decision.retryAfterMs, wireOf(error.decision));
          } else if (leftMs === 0 || !isPassingOutage(error) || !line.sitOutOutage(me)) throw error;
        }
      }
    });
  }

  async #inLine<T>(call: Wait, kind: Partial<Wish>, wait: (line: Line, me: Waiter) => Promise<T>): Promise<T> {
    const { cost = 1, costs, priority, maxWaitMs, signal } = call;
    const buckets = bucketsOf(call);
    const name = lineName(buckets, priority);
    const line = this.#lines.get(name) ?? new Line(buckets);
    const isWanted = () => !this.#closed && !signal?.aborted;
    const me = new Waiter({ cost, costs: { ...costs }, ...kind }, maxWaitMs, isWanted);
    const stop = onAbort(signal, () => me.wake());
    this.#lines.set(name, line);
    line.join(me);
    try {
      return await wait(line, me);
    } finally {
      line.leave(me);
      if (line.calls.size === 0) this.#lines.delete(name);
      stop();
    }
  }

  /** Makes the sleepers of a bucket ask again. */
  paused(bucket: string): void {
    for (const line of this.#lines.values()) if (line.buckets.includes(bucket)) line.restart();
  }

  /** Lets the first calls like this one ask at once, because a permit or some tokens are back. */
  freed(call: Budget & CostOptions): void {
    if (this.#lines.size === 0) return;
    const all = bucketsOf(call);
    const singles = all.length > 1 ? all.map((bucket) => [bucket]) : [];
    for (const buckets of [all, ...singles]) {
      for (const priority of [true, false]) this.#lines.get(lineName(buckets, priority))?.freed();
    }
  }

  /** Ends all waits. */
  close(): void {
    this.#closed = true;
    for (const line of this.#lines.values()) for (const call of line.calls) call.wake();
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
   * Returns when the cluster has decided. A wait counts from then: if its answer was slow, say because the leader has
   * failed, the take would otherwise go ahead together with later ones.
   */
  #timeOf({ commit }: WireDecision, sent: number): number {
    const received = performance.now();
    if (!commit?.shard) return received;
    const [shard, timeMs] = [commit.shard, commit.time_ns / 1e6];
    const decided = Math.min(Math.max((this.#epochs.get(shard) ?? Infinity) + timeMs, sent), received);
    this.#epochs.set(shard, decided - timeMs);
    return decided;
  }
}
