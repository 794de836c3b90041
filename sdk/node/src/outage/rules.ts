import { type Decision, wireOf, type WireState } from "../types/decision.js";
import { bucketName, type Budget, type BudgetOptions } from "../types/request.js";

const MAX_POLICIES = 20_000; // a cluster has at most 10,000, and each may have an anonymous part
const MAX_ACTIONS = 32_768;
const ANONYMOUS = ":anonymous";

export type Take = Budget & BudgetOptions;

/** What the cluster has last said about a budget. An unknown policy is `closed`. */
export interface Rule {
  onUnavailable: "closed" | "open" | "local" | "off";
  forMs?: number;
  isSoft?: boolean;
  revision: number;
  action?: "exempt" | "banned";
}

/** A map that forgets the entry that was set longest ago. */
class Recent<V> extends Map<string, V> {
  readonly #capacity: number;

  constructor(capacity: number) {
    super();
    this.#capacity = capacity;
  }

  override set(name: string, value: V): this {
    this.delete(name);
    if (this.size >= this.#capacity) this.delete(this.keys().next().value!);
    return super.set(name, value);
  }
}

/** Learns from decisions what each policy wants in an outage, for `onUnavailable: "policy"`. */
export class Rules {
  readonly #rules = new Recent<Rule>(MAX_POLICIES);
  readonly #withoutAnonymousPart = new Recent<true>(MAX_POLICIES);
  readonly #actions = new Recent<Pick<Rule, "action" | "revision">>(MAX_ACTIONS); // by bucket

  learn(take: Take, decision: Decision): void {
    const wire = wireOf(decision)!;
    const states: WireState[] = wire.budgets ?? [wire];
    if (states[0]!.policy?.endsWith(ANONYMOUS)) this.#withoutAnonymousPart.delete(take.policy);
    else if (take.anonymous) this.#withoutAnonymousPart.set(take.policy, true);
    for (const [i, budget] of this.#budgets(take).entries()) this.#learnBudget(budget, states[i]!, wire.allowed);
  }

  /** Returns a rule for each budget of a take. */
  of(take: Take): Rule[] {
    return this.#budgets(take).map((budget) => {
      const [rule, known] = [this.#rules.get(budget.policy), this.#actions.get(bucketName(budget))];
      if (!rule) return { onUnavailable: "closed", revision: 0 };
      if (!known || rule.onUnavailable === "off") return rule;
      const mayBeBannedByNow = known.action === "exempt" && known.revision < rule.revision;
      return mayBeBannedByNow && rule.onUnavailable === "closed" ? rule : { ...rule, action: known.action };
    });
  }

  /** Drops the rules of a policy that has been deleted. */
  forget(policy: string): void {
    for (const part of ["", ANONYMOUS]) this.#rules.delete(policy + part);
  }

  #learnBudget(budget: Budget, state: WireState, isAllowed: boolean): void {
    const { source, on_unavailable: stated = "closed", policy_revision: revision = 0 } = state;
    const hasDeny = state.limits?.at(-1)?.name === "(deny)" || (source === "override" && state.retry_after_ms > 0);
    const isAction = hasDeny || source === "override";
    const isShadowed = hasDeny && isAllowed;
    if (!isAction || isShadowed) this.#actions.delete(bucketName(budget));
    else this.#actions.set(bucketName(budget), { action: hasDeny ? "banned" : "exempt", revision });

    // The answer of an action hides the policy's mode, and at an edge also its rule. But the policy isn't off.
    const hidden = isAction ? this.#rules.get(budget.policy) : undefined;
    const keepsRule = hidden && stated === "closed" && hidden.onUnavailable !== "off";
    this.#rules.set(budget.policy, keepsRule ? { ...hidden, revision } : {
      onUnavailable: source === "off" ? "off" : stated,
      forMs: state.on_unavailable_for_ms,
      isSoft: state.mode === "soft" || hidden?.isSoft,
      revision,
    });
  }

  /** Returns a take's budgets, each with the policy or the anonymous part whose rule applies. */
  #budgets({ policy, key, anonymous, also = [] }: Take): Budget[] {
    const part = anonymous && !this.#withoutAnonymousPart.has(policy) ? ANONYMOUS : "";
    return [{ policy: policy + part, key }, ...also];
  }
}
