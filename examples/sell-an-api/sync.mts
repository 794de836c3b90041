// Copies a customer's Stripe subscription to rlstore. See ../../docs/sell-an-api.md#billing-events.
import type { Client, PlanOptions } from "rlstore";
import type Stripe from "stripe";

export interface Billing {
  client: Client;
  stripe: Stripe;
  policies: readonly [string, ...string[]]; // the first has the monthly quota
  plans: Readonly<Record<string, string>>; // by price ID; an add-on's plan is "free"
}

const HORIZON = 365 * 86_400; // seconds; rlstore schedules at most 366 days ahead
const NEVER = Number.MAX_SAFE_INTEGER;

/** Call it for every billing event and nightly. If the plan is unclear, it throws and changes nothing. */
export async function sync(billing: Billing, customer: string, tag: string): Promise<void> {
  const { client, stripe, plans, policies: [quota, ...others] } = billing;
  if (!customer) throw new Error("nothing was changed: pass Stripe's customer ID"); // or Stripe lists all customers
  // Read inside the permit, so that an older state is never written last.
  await client.withPermit("billing-sync", tag, { maxWaitMs: 30_000 }, async () => {
    const pages = stripe.subscriptions.list({ customer, status: "all", expand: ["data.schedule"] });
    const all = await Array.fromAsync(pages);
    const started = all.filter((s) => !["incomplete", "incomplete_expired"].includes(s.status));
    if (started.length === 0) return;
    const now = Date.now() / 1000;
    const hasEnded = (s: Stripe.Subscription) => ["canceled", "paused"].includes(s.status) || endOf(s) <= now;
    const live = started.filter((s) => ["active", "trialing"].includes(s.status) && !hasEnded(s));
    const paid = live.filter((s) => s.items.data.some((item) => (plans[item.price.id] ?? "free") !== "free"));
    // After a second checkout, the subscription that ends last counts, or else the oldest.
    const [main] = paid.toSorted((a, b) => endOf(b) - endOf(a) || a.created - b.created);
    let terms: { plan: string } & PlanOptions = { plan: "free" };
    if (main) {
      const items = paid.filter((s) => endOf(s) === endOf(main)).flatMap((s) => s.items.data);
      terms = await termsOf(billing, main, planOf(billing, items), now);
    } else if (started.some((s) => ["past_due", "unpaid"].includes(s.status))) {
      await client.setOverride(quota, { key: `{${tag}}*`, action: "deny" }); // the next plan lifts this
      return;
    } else if (started.some((s) => !hasEnded(s) && s.items.data.some((item) => plans[item.price.id] !== "free"))) {
      throw new Error(`nothing was changed: ${customer} has an unknown price or status; check plans`);
    }
    const { plan, ...end } = terms;
    const startsOn = main && new Date(main.billing_cycle_anchor * 1000).getUTCDate();
    for (const policy of others) await client.setTagPlan(policy, tag, plan, end);
    await client.setTagPlan(quota, tag, plan, { ...end, startsOn });
  });
}

/** Returns the Unix time of the subscription's cancellation, or NEVER. */
function endOf(s: Stripe.Subscription): number {
  const periodEnd = Math.min(...s.items.data.map((item) => item.current_period_end));
  return s.cancel_at ?? (s.cancel_at_period_end ? periodEnd : NEVER);
}

function planOf({ plans }: Billing, items: { price: string | { id: string } }[]): string {
  const prices = items.map(({ price }) => (typeof price === "string" ? price : price.id));
  const found = new Set(prices.map((price) => plans[price] ?? ""));
  const paid = found.difference(new Set(["free", ""]));
  const [plan, ...more] = paid.size > 0 ? paid : found;
  if (plan && more.length === 0) return plan;
  throw new Error(`nothing was changed: ${prices.join(", ")} must name exactly one plan; check plans`);
}

/** Returns the current plan and its next change. Stripe may not have applied a change that is due. */
async function termsOf(billing: Billing, s: Stripe.Subscription, plan: string, now: number) {
  const { subscriptionSchedules } = billing.stripe;
  const schedule = typeof s.schedule === "string" ? await subscriptionSchedules.retrieve(s.schedule) : s.schedule;
  const phases = schedule?.phases ?? [];
  const scheduleEnd = schedule?.end_behavior === "cancel" ? phases.at(-1)?.end_date : undefined;
  const end = Math.min(endOf(s), scheduleEnd ?? NEVER);
  if (end <= now) return { plan: "free" };
  for (const { start_date: start, items } of phases) {
    const isUpcoming = start >= (schedule?.current_phase?.end_date ?? NEVER);
    if (!isUpcoming || start >= Math.min(end, now + HORIZON)) continue;
    const next = planOf(billing, items);
    if (next !== plan && start > now) return { plan, until: start, then: next };
    plan = next;
  }
  return end < now + HORIZON ? { plan, until: end, then: "free" } : { plan };
}
