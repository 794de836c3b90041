"""Rolls back the charge of a take or a permit, as flows without I/O."""

import logging
import math
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import NamedTuple

from ._core import Call, Flow
from ._types import Decision, LimitState, Refund, State, Take

RefundCall = Callable[[Take, None, str | None], Call[Refund] | None]  # see Calls.refund

UNCOUNTED = ("off", "override", "open", "local")  # the sources that charge nothing in the cluster

log = logging.getLogger("rlstore")


class Part(NamedTuple):
    """What one refund gives back."""

    take: Take
    until: float  # in time.monotonic; 0 if nothing is left to refund

    def call(self, refund_call: RefundCall, receipt: str | None) -> Call[Refund] | None:
        call = refund_call(self.take, None, receipt) if self.until else None
        if call:
            call.follow_up, call.until = True, self.until
        return call


class Charge:
    """Create it just before its take is sent. With `needs_receipt`, a take without a receipt stays charged."""

    def __init__(self, take: Take, needs_receipt: bool = True, sent: float = 0) -> None:
        self.take, self.needs_receipt = take, needs_receipt
        self._sent = sent or time.monotonic()

    def is_refundable(self, decision: Decision) -> bool:
        if self.take.overdraw or self.take.request_id:  # the work is done; a repetition would be served for free
            return False
        if not decision.allowed or all(each.source in UNCOUNTED for each in decision.budgets or [decision]):
            return False
        if decision.receipt:  # even a shadowed take counts as usage
            return True
        return not self.needs_receipt and not (decision.shadowed and not decision.shadowed_by)

    def refund(self, refund_call: RefundCall, decision: Decision) -> Flow:
        if not self.is_refundable(decision):
            return
        parts = self._parts(decision)
        for i in range(len(parts)):
            while call := parts[i].call(refund_call, decision.receipt):
                yield call
                if call.was_sent or time.monotonic() < call.until:
                    break
                parts = self._parts(decision)  # a limit refilled while the call was queued, but others may still count
            if call and call.error:
                policy = parts[i].take.policy
                log.warning("cannot refund a take of policy %r, so it may stay charged: %s", policy, call.error)

    def _parts(self, decision: Decision) -> list[Part]:
        """Return what to refund. Without a receipt, each part has a deadline, so that no later window gets it."""
        if decision.receipt:
            return [Part(self.take, math.inf)]
        whole, states = self.take, decision.budgets or [decision]
        terms = [self._terms(state) for state in states]
        if whole.costs and whole.also:  # the answer doesn't say which budget each name in costs belongs to
            is_intact = all(until and not over for over, until in terms)
            return [Part(whole, min(until for _, until in terms) if is_intact else 0)]
        # Each budget gets a refund of its own, because costs can't tell their limits apart.
        takes = [replace(whole, also=None)]
        takes += [Take(state.policy, state.key, cost=whole.cost, priority=whole.priority) for state in states[1:]]
        return [
            Part(replace(take, costs={**(take.costs or {}), **over} or None), until)
            for take, (over, until) in zip(takes, terms, strict=True)
        ]

    def _terms(self, state: State) -> tuple[dict[str, int], float]:
        """Return a cost of 0 for each limit that is full again, and when the next one is. That is 0 if none is left."""
        over, ends = {}, []
        limits: Sequence[LimitState | State] = state.limits or [state]
        for limit in limits:
            end = self._sent + (limit.reset_after or math.inf)  # credits may have paid for a limit that is still full
            if end > time.monotonic() and not limit.retry_after:  # a shadow limit that has a wait was not charged
                ends.append(end)
            elif isinstance(limit, LimitState):
                over[limit.name] = 0
        return over, 0 if state.source in UNCOUNTED else min(ends, default=0)
