import { isOutage, RlstoreError, whyUndecided } from "../errors.js";
import { slotOf } from "../transport/slot.js";
import { type Decision, openDecision, overrideDenial } from "../types/decision.js";
import { bucketName } from "../types/request.js";
import { type Rule, Rules, type Take } from "./rules.js";

const isUnenforced = (rule: Rule) => rule.onUnavailable === "off" || rule.action === "exempt";
const keepsBan = (rule: Rule) => rule.action === "banned" && (rule.onUnavailable !== "closed" || rule.isSoft);

function canBeTogether(take: Take): boolean {
  const budgets = [take, ...(take.also ?? [])];
  const areDistinct = new Set(budgets.map((each) => bucketName(each))).size === budgets.length;
  return areDistinct && budgets.slice(1).every(({ key }) => slotOf(key) === slotOf(take.key));
}

/**
 * Decides the takes that the cluster can't. A middleware's permit counts as a take. All other calls fail, because only
 * the cluster can tell or keep a state. "open" allows what has no `also`. "policy" follows
 * internal/pipeline/localdecide/outage.go, without its buckets in memory. The first row that matches applies:
 *
 *     a node has applied the policies' rules          fails
 *     the cluster would reject the budgets together   fails
 *     each budget is off or exempt                    allowed
 *     it is in an atomic batch                        the batch fails
 *     a banned key's policy is open, local or soft    denied
 *     each budget is open, off or exempt              allowed
 *     any other                                       fails
 */
export class Outage {
  readonly rules?: Rules; // only for "policy"
  readonly #failsOpen: boolean;
  readonly #health: { durationMs: number };
  readonly #onError: (error: RlstoreError) => void;

  constructor(onUnavailable: string, health: { durationMs: number }, onError: (error: RlstoreError) => void) {
    if (onUnavailable === "policy") this.rules = new Rules();
    this.#failsOpen = onUnavailable === "open";
    this.#health = health;
    this.#onError = onError;
  }

  /** Decides a take that has failed, or throws its error. `batch` is its atomic batch, if any. */
  decide(error: unknown, take: Take, batch?: readonly Take[]): Decision {
    if (!(error instanceof RlstoreError)) throw error;
    const isAlone = !batch && !take.also?.length;
    if (error.code === "unknown-policy" && isAlone) this.rules?.forget(take.policy);
    const isUndecided = error.code === "unavailable" || Boolean(whyUndecided(error));
    const decision = isOutage(error) && this.#answer(isUndecided, take, batch);
    if (!decision) throw error;
    this.#onError(error);
    return decision;
  }

  /** Reports whether a take would be decided here if no node answered. */
  passes(take: Take, batch?: readonly Take[]): boolean {
    return this.#answer(true, take, batch) !== undefined;
  }

  #answer(isUndecided: boolean, take: Take, batch?: readonly Take[]): Decision | undefined {
    if (this.#failsOpen) return (batch ?? [take]).some(({ also }) => also?.length) ? undefined : openDecision();
    if (!this.rules || !isUndecided || !canBeTogether(take)) return undefined;
    const rules = this.rules.of(take);
    if (rules.every(isUnenforced)) return openDecision(rules[0]!.action ? "override" : "off");
    if (batch) return undefined;
    if (rules.some(keepsBan)) return overrideDenial();
    const isOpen = (rule: Rule) => rule.onUnavailable === "open" && this.#health.durationMs < (rule.forMs ?? Infinity);
    return rules.every((rule) => isOpen(rule) || isUnenforced(rule)) ? openDecision() : undefined;
  }
}
