"""Gives back what a take or a permit has charged, as flows without I/O."""

from __future__ import annotations

import logging
import math
import time
from dataclasses import replace
from typing import TYPE_CHECKING, Any

from ._core import Flow
from ._headers import items_of
from ._types import Decision, Take

if TYPE_CHECKING:
    from ._base import BaseClient

UNCOUNTED = ("off", "override", "open", "local")  # the sources that charge nothing in the cluster

log = logging.getLogger("rlstore")


class Charge:
    """Create it just before its take is sent. With `needs_receipt`, a take without a receipt stays charged."""

    def __init__(self, client: BaseClient[Any], take: Take, needs_receipt: bool = True, sent: float = 0) -> None:
        self.take, self._client, self.needs_receipt = take, client, needs_receipt
        self._sent = sent or time.monotonic()

    def is_refundable(self, decision: Decision) -> bool:
        if self.take.overdraw or self.take.request_id:  # the work is done; a repetition would be served for free
            return False
        if not decision.allowed or all(each.source in UNCOUNTED for each in decision.budgets or [decision]):
            return False
        if decision.receipt:  # even a shadowed take counts as usage
            return True
        return not self.needs_receipt and not (decision.shadowed and not decision.shadowed_by)

    def refund(self, decision: Decision) -> Flow:
        if not self.is_refundable(decision):
            return
        take, until = self.take, math.inf
        if not decision.receipt:  # then only the client can keep the refund from a later window
            now, ends = time.monotonic(), self._window_ends(decision)
            over = {name for name, end in ends if end <= now}
            until = min((end for name, end in ends if name not in over), default=now)
            if until <= now or "" in over:
                return
            take = replace(take, costs=dict.fromkeys(over, 0) or None)
        if call := self._client._refund_call(take, None, decision.receipt):
            call.follow_up, call.until = True, until
            yield call
            if call.error:
                log.warning("cannot refund a take of policy %r, so it may stay charged: %s", take.policy, call.error)

    def _window_ends(self, decision: Decision) -> list[tuple[str, float]]:
        """Return when each limit is full again, at the earliest. The name is "" if the decision doesn't tell it."""
        listed = [name.rpartition("/")[2] for name, _ in items_of(decision, "RateLimit")]  # in the order of the budgets
        ends = []
        for budget in decision.budgets or [decision]:
            only = listed[0] if listed else ""  # only the headers name the limit of a budget that has just one
            # A shadow limit that would have denied the take was not charged.
            waits = [(each.name, 0 if each.retry_after else each.reset_after) for each in budget.limits]
            for name, wait in waits or [(only, budget.reset_after)]:
                ends.append((name, self._sent + wait))
                if listed[:1] == [name]:
                    del listed[0]
        return ends
