import { performance } from "../timers.js";
import type { Decision, LimitState, State } from "./decision.js";
import type { Budget, CostOptions, Costs, RefundOptions } from "./request.js";

// A refund needs time to reach its shard, so none is sent this close to the end of a window.
const MARGIN_MS = 100;

/** A take or permit that has been decided. */
export interface Take extends Budget {
  options: CostOptions;
  decision: Decision;
  /** The time of `performance.now()` before it was sent, so its window can't seem to end too late. */
  since: number;
}

type RefundArguments = [policy: string, key: string, options: RefundOptions];

const isCounted = ({ source }: State) => ["store", "overflow", "lease", "soft"].includes(source);

export function wasCharged(decision: Decision): boolean {
  const { allowed, shadowed, shadowedBy, receipt, budgets = [decision] } = decision;
  // A shadowed take may have charged no limit, but with a receipt, it counts as usage.
  const onlyShadowed = shadowed && !shadowedBy && !receipt;
  return allowed && !onlyShadowed && budgets.some(isCounted);
}

/** Returns the refunds that undo a take. No later window gets a token, because it never spent that one. */
export function refundsOf({ policy, key, options, decision, since }: Take): RefundArguments[] {
  const { receipt, budgets = [decision] } = decision;
  const { cost, costs, anonymous, also = [] } = options;
  if (!wasCharged(decision)) return [];
  // The cluster knows the take's window, and takes back the usage even if that has ended.
  if (receipt) return [[policy, key, { anonymous, also, receipt }]];
  const terms = budgets.map((budget) => termsOf(budget, performance.now() - since));
  if (costs && also.length > 0) {
    // The answer doesn't say which budget each name in `costs` belongs to, so all of it goes back, or nothing.
    const withinMs = Math.min(...terms.map((each) => (each && !each.costs ? each.withinMs : 0)));
    return withinMs > 0 ? [[policy, key, { cost, costs, anonymous, also, withinMs }]] : [];
  }
  // Each budget gets a refund of its own, because `costs` can't tell their limits apart.
  return [{ policy, key }, ...also].flatMap((budget, i): RefundArguments[] => {
    const own = terms[i];
    if (!own) return [];
    const refund = { cost, costs: own.costs ? { ...costs, ...own.costs } : costs, withinMs: own.withinMs };
    return [[budget.policy, budget.key, { ...refund, anonymous: i === 0 && anonymous }]];
  });
}

/** Restricts a refund to the limits that still count the take. It returns undefined if there are none. */
function termsOf(state: State, elapsedMs: number): { costs?: Costs; withinMs: number } | undefined {
  // Credits may have paid for a limit that is still full. A shadow limit that has a wait was not charged.
  const leftMs = (limit: LimitState) => (limit.resetAfterMs || Infinity) - elapsedMs;
  const counts = (limit: LimitState) => !limit.retryAfterMs && leftMs(limit) > MARGIN_MS;
  const limits: LimitState[] = state.limits.length > 0 ? state.limits : [state];
  const counting = limits.filter(counts);
  if (counting.length === 0 || !isCounted(state)) return undefined;
  const withinMs = Math.min(...counting.map(leftMs));
  const ended = state.limits.filter((limit) => !counts(limit));
  const costs = ended.length > 0 ? Object.fromEntries(ended.map(({ name }) => [name, 0])) : undefined;
  return { costs, withinMs };
}
