"""Rolls back the charge of a take or a permit, as flows without I/O."""

import logging
import math
import time
from collections.abc import Callable, Sequence
from dataclasses import replace

from ._core import Call, Flow
from ._types import Decision, LimitState, Refund, State, Take

RefundCall = Callable[[Take, None, str | None], Call[Refund] | None]  # see Calls.refund

UNCOUNTED = ("off", "override", "open", "local")  # the sources that charge nothing in the cluster

log = logging.getLogger("rlstore")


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
        for take, until in [(self.take, math.inf)] if decision.receipt else self._still_counted(decision):
            if call := refund_call(take, None, decision.receipt):
                call.follow_up, call.until = True, until
                yield call
                if call.error:
                    log.warning(
                        "cannot refund a take of policy %r, so it may stay charged: %s", take.policy, call.error
                    )

    def _still_counted(self, decision: Decision) -> list[tuple[Take, float]]:
        """Return what to refund without a receipt, and until when, so that no later window gets it."""
        whole, states = self.take, decision.budgets or [decision]
        terms = [self._terms(state) for state in states]
        if whole.costs and whole.also:  # the answer doesn't say which budget each name in costs belongs to
            is_intact = all(until and not over for over, until in terms)
            return [(whole, min(until for _, until in terms))] if is_intact else []
        # Each budget gets a refund of its own, because costs can't tell their limits apart.
        takes = [replace(whole, also=None)]
        takes += [Take(state.policy, state.key, cost=whole.cost, priority=whole.priority) for state in states[1:]]
        return [
            (replace(take, costs={**(take.costs or {}), **over} or None), until)
            for take, (over, until) in zip(takes, terms, strict=True)
            if until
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
