import { performance } from "../timers.js";
import { type Decision, type LimitState, type State, turns, wireOf } from "../types/decision.js";
import type { Costs } from "../types/request.js";

export interface Price {
  cost: number;
  costs?: Costs;
}

/** Adds up the costs of some calls. */
export class Tokens {
  #cost = 0;
  readonly #named = new Map<string, number>(); // what each limit gets in addition

  add({ cost, costs = {} }: Price, times: number): void {
    this.#cost += times * cost;
    for (const [name, own] of Object.entries(costs)) {
      this.#named.set(name, (this.#named.get(name) ?? 0) + times * (own - cost));
    }
  }

  of(limit: string): number {
    return this.#cost + (this.#named.get(limit) ?? 0);
  }
}

/** Returns the limits of all budgets. An answer doesn't name a single one. */
export function limitsOf(state: State): (LimitState & { name?: string })[] {
  return (state.budgets ?? [state]).flatMap((budget): LimitState[] => budget.limits.length ? budget.limits : [budget]);
}

/** Returns how long the longest of some stand-ins, such as "(pause)", holds the key back. */
export function restMsOf(state: State, ...standIns: string[]): number {
  const limits = limitsOf(state).filter(({ name = "" }) => standIns.includes(name));
  return Math.max(0, ...limits.flatMap((limit) => [limit.retryAfterMs, limit.resetAfterMs]));
}

/** What a line's latest turn says about the next ones. Its times are those of `performance.now()`. */
export class Forecast {
  readonly sent: number;
  readonly #decision: Decision;
  readonly #turn: number;
  readonly #roundTripMs: number;

  constructor(decision: Decision, sent: number, turn: number) {
    this.sent = sent;
    this.#decision = decision;
    this.#turn = turn;
    this.#roundTripMs = Math.min(performance.now() - sent, 100);
  }

  /** Whether the turn is so far off that the store would deny a take that doesn't wait. */
  get isStalled(): boolean {
    return this.#turn - performance.now() > 500;
  }

  /**
   * Reports whether so many takes may ask at once. A fast line needs that, but their turns must not lie far ahead. So
   * they may ask for half of what remains, since other processes ask too, and for the refill of two round trips.
   */
  hasRoom({ cost, costs = {} }: Price, takes: number): boolean {
    const waitMs = turns.get(this.#decision)?.waitMs ?? 0;
    return limitsOf(this.#decision).every(({ name, limit, remaining, resetAfterMs }) => {
      const refill = Math.max(limit - remaining, 0) * 2 * this.#roundTripMs / Math.max(resetAfterMs - waitMs, 1);
      const each = name === undefined ? Math.max(cost, ...Object.values(costs)) : costs[name] ?? cost;
      return takes * each <= remaining / 2 + refill;
    });
  }

  /** Reports whether the limits have been edited since. */
  isOutdatedBy(decision: Decision): boolean {
    const [before, now] = [wireOf(this.#decision), wireOf(decision)];
    const isEdited = (now?.budgets?.[0] ?? now)?.policy_revision !== (before?.budgets?.[0] ?? before)?.policy_revision;
    return isEdited && Boolean(before?.refills) && JSON.stringify(now?.refills) !== JSON.stringify(before?.refills);
  }

  /** Returns a time before which some more tokens can't be there. Other processes can only make that later. */
  earliest(more: Tokens): number {
    const refills = wireOf(this.#decision)?.refills ?? [];
    const waits = refills.map((each) => (more.of(each.name) / each.limit - 1) * each.window_ms); // it may be full then
    return this.#turn + Math.max(0, ...waits);
  }
}
