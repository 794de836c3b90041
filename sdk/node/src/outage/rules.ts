import { type Decision, openDecision, overrideDenial, wireOf, type WireState } from "../types/decision.js";
import { bucketName, type Budget, type BudgetOptions } from "../types/request.js";

const MAX_POLICIES = 20_000; // a cluster has at most 10,000, and each may have an anonymous part
const MAX_DENIED_KEYS = 32_768;
const ANONYMOUS = ":anonymous";

type Take = Budget & BudgetOptions;

/** For how long an outage lets a policy's takes pass, in milliseconds. */
type Rule = number | "off";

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
  readonly #rules = new Recent<Rule>(MAX_POLICIES); // only those that let takes pass
  readonly #withoutAnonymousPart = new Recent<true>(MAX_POLICIES);
  readonly #denied = new Recent<true>(MAX_DENIED_KEYS); // by an override

  learn(take: Take, decision: Decision): void {
    const wire = wireOf(decision)!;
    const repeatsOverride = wire.source === "remembered" && wire.limits?.at(-1)?.name === "(deny)";
    const states: WireState[] = wire.budgets ?? [repeatsOverride ? { ...wire, source: "override" } : wire];
    if (states[0]!.policy?.endsWith(ANONYMOUS)) this.#withoutAnonymousPart.delete(take.policy);
    else if (take.anonymous) this.#withoutAnonymousPart.set(take.policy, true);
    for (const [i, budget] of this.#budgets(take).entries()) {
      const state = states[i]!;
      const isDenied = !wire.allowed && state.source === "override" && state.retry_after_ms > 0;
      if (isDenied) this.#denied.set(bucketName(budget), true);
      else this.#denied.delete(bucketName(budget));
      this.#learnRule(budget.policy, state);
    }
  }

  /** Decides takes that no node has answered, all alike. It returns undefined if they must fail. */
  decide(takes: readonly Take[], outageMs: number): Decision | undefined {
    const budgets = takes.flatMap((take) => this.#budgets(take));
    const enforced = budgets.filter(({ policy }) => this.#rules.get(policy) !== "off");
    if (enforced.some((budget) => this.#denied.has(bucketName(budget)))) return overrideDenial();
    const isOpen = ({ policy }: Budget) => outageMs < Number(this.#rules.get(policy) ?? -1);
    return enforced.every(isOpen) ? openDecision() : undefined;
  }

  #learnRule(policy: string, state: WireState): void {
    const saysNothing = state.source === "override" && !state.on_unavailable; // except that the policy isn't off
    if (state.source === "off") this.#rules.set(policy, "off");
    else if (state.on_unavailable === "open") this.#rules.set(policy, state.on_unavailable_for_ms ?? Infinity);
    else if (!saysNothing || this.#rules.get(policy) === "off") this.#rules.delete(policy);
  }

  /** Returns a take's budgets, each with the policy or the anonymous part whose rule applies. */
  #budgets({ policy, key, anonymous, also = [] }: Take): Budget[] {
    const part = anonymous && !this.#withoutAnonymousPart.has(policy) ? ANONYMOUS : "";
    return [{ policy: policy + part, key }, ...also];
  }
}
