"""Copies a customer's Stripe subscription to rlstore. See ../../docs/sell-an-api.md#billing-events."""

import time
from collections.abc import Iterable, Mapping, Sequence
from typing import NamedTuple

from stripe import Price, StripeClient, Subscription

import rlstore

HORIZON = 365 * 86_400  # seconds; rlstore schedules at most 366 days ahead
NEVER = 2**63


class Billing(NamedTuple):
    client: rlstore.Client
    stripe: StripeClient
    policies: Sequence[str]  # the first has the monthly quota
    plans: Mapping[str, str]  # by price ID; an add-on's plan is "free"


def sync(billing: Billing, customer: str, tag: str) -> None:
    """Call it for every billing event and nightly. If the plan is unclear, it raises and changes nothing."""
    client, stripe, (quota, *others), plans = billing
    if not customer:  # Stripe would list the subscriptions of all customers
        raise ValueError("nothing was changed: pass Stripe's customer ID")
    with client.acquire("billing-sync", tag, max_wait=30):  # so that an older state is never written last
        pages = stripe.v1.subscriptions.list({"customer": customer, "status": "all", "expand": ["data.schedule"]})
        started = [s for s in pages.auto_paging_iter() if s.status not in ("incomplete", "incomplete_expired")]
        if not started:
            return
        now = time.time()
        running = [s for s in started if s.status not in ("canceled", "paused") and end_of(s) > now]
        live = [s for s in running if s.status in ("active", "trialing")]
        plan, until, then, day = "free", None, None, None
        if paid := [s for s in live if any(plans.get(item.price.id, "free") != "free" for item in s.items.data)]:
            main = max(paid, key=lambda s: (end_of(s), -s.created))  # there are two after a second checkout
            plan = plan_of(billing, (item.price for s in paid if end_of(s) == end_of(main) for item in s.items.data))
            plan, until, then = terms_of(billing, main, plan, now)
            day = time.gmtime(main.billing_cycle_anchor).tm_mday
        elif any(s.status in ("past_due", "unpaid") for s in started):
            client.set_override(quota, f"{{{tag}}}*", action="deny")  # the next plan lifts this
            return
        elif any(plans.get(item.price.id) != "free" for s in running for item in s.items.data):
            raise ValueError(f"nothing was changed: {customer} has an unknown price or status; check plans")
        for policy in others:
            client.set_tag_plan(policy, tag, plan, until=until, then=then)
        client.set_tag_plan(quota, tag, plan, until=until, then=then, starts_on=day)


def end_of(s: Subscription) -> int:
    """Return the Unix time of the subscription's cancellation, or NEVER."""
    return s.cancel_at or (min(item.current_period_end for item in s.items.data) if s.cancel_at_period_end else NEVER)


def plan_of(billing: Billing, prices: Iterable[str | Price]) -> str:
    ids = [price if isinstance(price, str) else price.id for price in prices]
    found = {billing.plans.get(price, "") for price in ids}
    plan, *more = found - {"free", ""} or found
    if more or not plan:
        raise ValueError(f"nothing was changed: {', '.join(ids)} must name exactly one plan; check plans")
    return plan


def terms_of(billing: Billing, s: Subscription, plan: str, now: float) -> tuple[str, int | None, str | None]:
    """Return the current plan, its end and the next plan. Stripe may not have applied a change that is due."""
    schedules = billing.stripe.v1.subscription_schedules
    schedule = schedules.retrieve(s.schedule) if isinstance(s.schedule, str) else s.schedule
    end = min(end_of(s), schedule.phases[-1].end_date if schedule and schedule.end_behavior == "cancel" else NEVER)
    if end <= now:
        return "free", None, None
    if schedule and schedule.current_phase:
        for phase in schedule.phases:
            if schedule.current_phase.end_date <= phase.start_date < min(end, now + HORIZON):
                following = plan_of(billing, (item.price for item in phase.items))
                if following != plan and phase.start_date > now:
                    return plan, phase.start_date, following
                plan = following
    return (plan, end, "free") if end < now + HORIZON else (plan, None, None)
