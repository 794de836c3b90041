"""Takes that wait for their turns, and calls that wait for permits, as flows without I/O."""

from __future__ import annotations

import contextlib
import logging
import math
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, Any

from . import _wire
from ._core import Alarm, Call, Flow, Nap
from ._types import Decision, Take

if TYPE_CHECKING:
    from ._base import BaseClient

POLL = 0.05  # seconds; how often the first call of a line asks for a permit

Bucket = tuple[str, str, bool]  # a policy, a key, and whether it is anonymous

log = logging.getLogger("rlstore")


@dataclass(slots=True, eq=False)
class Waiter:
    alarm: Alarm
    buckets: list[Bucket]
    thread: int = field(default_factory=lambda: threading.get_ident())  # gevent may patch that late
    has_news: bool = False  # a bucket was paused, or has a free permit

    def nap(self, until: float) -> Flow:
        yield Nap(until - time.monotonic(), self.alarm)
        self.alarm.clear()

    def tell(self) -> None:
        self.has_news = True
        self.alarm.set()


@dataclass(slots=True)
class Line:
    """The calls for the permits of a bucket, in order. The store keeps no queue for them, so only the first asks."""

    waiters: list[Waiter] = field(default_factory=list)
    denial: Decision | None = None


class Waiting:
    """The calls that wait in one process or event loop."""

    def __init__(self, new_alarm: Callable[[], Alarm]) -> None:
        self.new_alarm = new_alarm
        self.takes: set[Waiter] = set()
        self._lines: dict[tuple[Bucket, bool], Line] = {}  # also by priority
        self._lock = threading.RLock()  # for joining and leaving lines; a signal handler may interrupt that
        self.refunds = 0  # how many turns were given back
        self._epochs: dict[int, float] = {}  # by shard: when its cluster time was 0, as far as the answers tell

    @contextlib.contextmanager
    def in_line(self, take: Take) -> Iterator[tuple[Line, Waiter]]:
        me, name = Waiter(self.new_alarm(), []), (bucket_of(take), take.priority)
        with self._lock:
            line = self._lines.setdefault(name, Line())
            line.waiters.append(me)
        try:
            yield line, me
        finally:
            with self._lock:
                line.waiters.remove(me)
                if line.waiters:
                    line.waiters[0].alarm.set()
                else:
                    del self._lines[name]

    def paused(self, bucket: Bucket) -> None:
        """Make the sleepers of a bucket ask again."""
        for waiter in list(self.takes):
            if bucket in waiter.buckets:
                waiter.tell()

    def released(self, bucket: Bucket) -> None:
        """Let the first calls for a bucket's permits ask at once."""
        for priority in (True, False):
            for first in self._lines.get((bucket, priority), Line()).waiters[:1]:
                first.tell()

    def wake_all(self) -> None:
        for waiters in [self.takes, *(line.waiters for line in list(self._lines.values()))]:
            for waiter in list(waiters):
                waiter.alarm.set()

    def time_of(self, turn: _wire.Turn, sent: float) -> float:
        """Return when the store has decided.

        A wait counts from then: if its answer was slow, say because the leader has failed, the take would otherwise
        go ahead together with later ones.
        """
        received = time.monotonic()
        if not turn.shard:
            return received
        decided = min(max(self._epochs.get(turn.shard, math.inf) + turn.time, sent), received)
        self._epochs[turn.shard] = decided - turn.time
        return decided


def bucket_of(take: Take) -> Bucket:
    return take.policy, take.key, bool(take.anonymous)


class WaitingTake:
    """A take with `max_wait`. Run `flow`, and if that is interrupted, `give_back`."""

    def __init__(self, client: BaseClient[Any], take: Take, headers: bool, max_wait: float) -> None:
        self._client, self._take, self._headers = client, take, headers
        self._call = self._ask(_wire.millis("max_wait", max_wait, 0))
        self._end = time.monotonic() + max_wait
        self._refund: Call[Any] | None = None  # of that call

    def result(self) -> Decision:
        return self._call.result().decision

    def _ask(self, max_wait_ms: int) -> Call[_wire.Turn]:
        return self._client._turn_call(self._take, self._headers, max_wait_ms)

    def flow(self) -> Flow:
        """Ask for a turn, and sleep until it has come. After a pause of one of the buckets, ask again."""
        client, waiting = self._client, self._client._waiting()
        also = [(each["policy"], each["key"], False) for each in self._call.body.get("also", ())]
        me = Waiter(waiting.new_alarm(), [bucket_of(self._take), *also])
        try:
            waiting.takes.add(me)
            while True:
                me.has_news, sent = False, time.monotonic()
                yield self._call
                if not (turn := self._call.result()).wait:
                    return
                goes_at = waiting.time_of(turn, sent) + turn.wait
                while not (me.has_news or client._closed):
                    if time.monotonic() >= goes_at:
                        return
                    yield from me.nap(goes_at)
                yield from self.give_back()
                self._take = replace(self._take, request_id=None)  # it would bring the old turn back
                self._call, self._refund = self._ask(max(math.ceil((self._end - time.monotonic()) * 1000), 1)), None
        finally:
            waiting.takes.discard(me)

    def give_back(self) -> Flow:
        call = self._call
        if call.was_sent and (not call.finished or (call.error and call.waiter.gone())):
            yield (call := call.repetition())  # its request id brings the answer that was not waited for
        if not call.finished or call.error or not call.value.decision.allowed:
            return
        if self._refund:
            self._refund = self._refund.repetition()
        else:
            take, receipt = replace(self._take, request_id=None, overdraw=False), call.value.decision.receipt
            self._refund = self._client._refund_call(take, None, receipt)
        if refund := self._refund:
            refund.follow_up, waiting = True, self._client._waiting()
            while True:  # among thousands, it may time out in the client's own queue
                before = waiting.refunds
                yield refund
                if not (refund.error and refund.error.unavailable and waiting.refunds > before):
                    break
                refund = refund.repetition()
            waiting.refunds += not refund.error
            if refund.error:
                log.warning("an abandoned take of policy %r stays charged: %s", self._take.policy, refund.error)
