"""A take that waits for its turn, as flows without I/O."""

import logging
import math
import time
from collections.abc import Generator
from dataclasses import replace
from typing import Any, Protocol

from .. import _wire
from .._core import Call, Flow
from .._types import Decision, State, Take
from .forecast import rest_of
from .line import Line, Waiter
from .lines import Waiting

log = logging.getLogger("rlstore")


class TurnCalls(Protocol):
    is_closed: bool

    def check_open(self) -> None: ...
    def turn(self, take: Take, headers: bool, max_wait_ms: int) -> Call[_wire.Turn]: ...
    def refund(self, take: Take, cost: None, receipt: str | None) -> Call[Any] | None: ...


class WaitingTake:
    """A take with `max_wait`. Run `flow`, and if that is interrupted, `give_back`."""

    def __init__(self, calls: TurnCalls, waiting: Waiting, take: Take, headers: bool, max_wait: float) -> None:
        self._calls, self._waiting, self._take, self._headers = calls, waiting, take, headers
        self._max_wait_ms = _wire.millis("max_wait", max_wait, 0)
        if self._max_wait_ms and take.overdraw:
            raise _wire.invalid("overdraw is only for takes that don't wait")
        self._call: Call[_wire.Turn] | None = None  # the latest request for a turn, until that is given back
        self._holder: Waiter | None = None  # while it has a turn, which may have been another call's
        self._line: Line | None = None  # of that holder
        self._refund: Call[Any] | None = None
        self._polls = False  # the cluster gives it no turn, as for a limit with headroom

    def result(self) -> Decision:
        assert self._call is not None
        return self._holder.turn.decision if self._holder else self._call.result().decision

    def _ask(self, max_wait_ms: int) -> Call[_wire.Turn]:
        self._call = self._calls.turn(self._take, self._headers, max_wait_ms)
        return self._call

    def _peek(self) -> Call[State]:
        body = _wire.bucket(self._take.policy, self._take.key, self._take.anonymous, self._take.also)
        return Call("/v1/peek", body, _wire.state, follow_up=True)

    def flow(self) -> Flow:
        if not self._max_wait_ms:
            yield self._ask(0)
            return
        take = self._take
        terms = (take.cost, take.costs, take.request_id, self._headers)
        with self._waiting.in_line(take, self._max_wait_ms, terms) as (line, me):
            while left_ms := (yield from line.await_ask(me, self._calls.check_open)):
                call = yield from self._ask_for_turn(left_ms)
                if line.sit_out_outage(me, call):
                    continue
                turn = call.result()
                if turn.decision.allowed:
                    yield from self._sleep(line, me, call)
                    if self._holder:
                        return
                elif self._polls and _may_pass_in(call, left_ms):
                    line.poll(me, turn)
                else:
                    return
            yield (call := self._ask(1))  # only the cluster can describe the denial
            _postpone(line.last_answer(me, call), me.too_far_by)

    def _ask_for_turn(self, left_ms: int) -> Generator[Call[Any], None, Call[_wire.Turn]]:
        """Return the finished request.

        A short `retry_after` means that the turn is a little too far off, or that the cluster gives none. A take that
        doesn't wait tells which.
        """
        end = time.monotonic() + left_ms / 1000
        yield (first := self._ask(1 if self._polls else left_ms))
        if self._polls or self._take.request_id or not _may_pass_in(first, left_ms):
            return first
        yield (whole := self._ask(1))
        self._polls = _may_pass_in(whole, int((end - time.monotonic()) * 1000) - 1)  # less what it was allowed to wait
        self._call = whole if self._polls or whole.error or whole.value.decision else first
        return self._call

    def _sleep(self, line: Line, me: Waiter, call: Call[_wire.Turn]) -> Flow:
        """Sleep until the turn has come, or give it back."""
        holds_turn = line.allowed(me, call, self._waiting.time_of(call.value, me.sent))
        self._line, self._holder = line, me
        if not holds_turn or (yield from line.await_turn(me, lambda: self._calls.is_closed, self._peek)):
            return
        yield from self.give_back()
        self._take = replace(self._take, request_id=None)  # it would bring the old turn back
        self._call = self._holder = self._refund = None
        yield from line.sit_out_pause(me, lambda: self._calls.is_closed, self._peek)

    def give_back(self) -> Flow:
        try:
            yield from self._refund_turn()
        finally:
            if self._line and self._holder:
                self._line.gave_back(self._holder)

    def _refund_turn(self) -> Flow:
        if not (call := self._call):
            return
        if call.was_sent and (not call.finished or (call.error and call.waiter.gone())):
            yield (call := call.repetition())  # its request id brings the answer that was not waited for
        if not call.finished or call.error or not call.value.decision.allowed:
            return
        if self._refund:
            self._refund = self._refund.repetition()
        else:
            decision = self._holder.turn.decision if self._holder else call.value.decision
            take = replace(self._take, request_id=None, overdraw=False)
            self._refund = self._calls.refund(take, None, decision.receipt)
        if refund := self._refund:
            refund.follow_up, waiting = True, self._waiting
            while True:  # among thousands, it may time out in the client's own queue
                before = waiting.refunds
                yield refund
                if not (refund.error and refund.error.unavailable and waiting.refunds > before):
                    break
                refund = refund.repetition()
            waiting.refunds += not refund.error
            if refund.error:
                log.warning("an abandoned take of policy %r stays charged: %s", self._take.policy, refund.error)


def _may_pass_in(call: Call[_wire.Turn], left_ms: int) -> bool:
    """Return whether a take is denied, but could be repeated within some time."""
    if call.error or (decision := call.value.decision).allowed or rest_of(decision, "(block)", "(deny)"):
        return False
    return max(decision.retry_after, rest_of(decision, "(pause)")) <= left_ms / 1000


def _postpone(decision: Decision, too_far_by: float) -> None:
    """Add what only this process knows to a denial."""
    if not decision.allowed and too_far_by > decision.retry_after:
        decision.retry_after = round(too_far_by, 3)
        if "Retry-After" in decision.headers:
            decision.headers = {**decision.headers, "Retry-After": str(math.ceil(too_far_by))}
