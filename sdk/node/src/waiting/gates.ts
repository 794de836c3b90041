// Reads from a decision what a line needs to know.
import { type Decision, type Gate, type State, type WireDecision, wireOf } from "../types/decision.js";
import type { Costs } from "../types/request.js";

const HOUR_MS = 3_600_000;

export interface Price {
  cost: number;
  costs: Costs;
}

export function costAt({ name }: Gate, { cost, costs }: Price): number {
  return name === undefined ? Math.max(cost, ...Object.values(costs)) : costs[name] ?? cost;
}

/** Nodes up to 0.7.0 send no gates. Then each limit counts as one, and a single one may have no name. */
export function gatesOf(wire: WireDecision): Gate[] {
  return wire.gates ?? (wire.budgets ?? [wire]).flatMap((state, budget) => {
    const refills = budget === 0 ? wire.refills : undefined;
    return (state.limits ?? [{ ...state, name: refills?.[0]?.name }]).map((limit) => {
      const windowMs = refills?.find(({ name }) => name === limit.name)?.window_ms ?? 0;
      return { ...limit, budget, window_us: windowMs * 1000 };
    });
  });
}

/** In shadow mode, the store still names a wait, but nothing holds the take back. */
export function waitMsOf(wire: WireDecision): number {
  return wire.gates?.length === 0 ? 0 : wire.wait_ms ?? 0;
}

/** Returns how long the longest of some stand-ins, such as "(pause)", holds the key back. */
export function restMsOf(state: State, ...standIns: string[]): number {
  const limits = (state.budgets ?? [state]).flatMap((one) => one.limits).filter(({ name }) => standIns.includes(name));
  return Math.max(0, ...limits.flatMap((limit) => [limit.retryAfterMs, limit.resetAfterMs]));
}

/** Reports whether a take is denied, but could be repeated within some time. */
export function mayPassIn(decision: Decision, leftMs: number): boolean {
  if (decision.allowed || restMsOf(decision, "(block)", "(deny)") > 0) return false;
  return Math.max(decision.retryAfterMs, restMsOf(decision, "(pause)")) <= leftMs;
}

/** Returns when time alone brings the tokens of a denied call, or 0 if the node doesn't say. */
export function refillMsOf(denial: Decision): number {
  const gates = wireOf(denial)!.gates?.filter(({ algorithm }) => algorithm !== "concurrency") ?? [];
  return Math.max(0, ...gates.map((gate) => gate.retry_after_ms));
}

/** Reports whether no cancel could help a reservation in time. We assume that others hold an hour's tokens at most. */
export function isHopeless(denial: Decision, leftMs: number): boolean {
  const isClosed = wireOf(denial)!.gates?.some((gate) => gate.closed && gate.retry_after_ms > 0);
  const isRefused = restMsOf(denial, "(pause)", "(block)", "(deny)") > leftMs;
  return isClosed || isRefused || refillMsOf(denial) > leftMs + HOUR_MS;
}

export function hasFailedOpen(decision: Decision): boolean {
  return decision.allowed && (decision.budgets ?? [decision]).some(({ source }) => source === "open");
}
