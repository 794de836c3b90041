"""The lines of waiting calls in one process or event loop."""

import contextlib
import itertools
import math
import threading
import time
from collections.abc import Callable, Iterator
from dataclasses import replace

from .. import _wire
from .._core import Alarm
from .._types import Take
from .line import Line, Waiter

Bucket = tuple[str, str, bool]  # a policy, a key, and whether it is anonymous


def buckets_of(take: Take) -> tuple[Bucket, ...]:
    body = _wire.bucket(take.policy, take.key, also=take.also)
    also = ((each["policy"], each["key"], False) for each in body.get("also", ()))
    return (take.policy, body["key"], bool(take.anonymous)), *also


class Waiting:
    def __init__(self, new_alarm: Callable[[], Alarm]) -> None:
        self._new_alarm = new_alarm
        self.takes: set[Waiter] = set()  # `close` waits until they have given their turns back
        self._lines: dict[tuple[tuple[Bucket, ...], bool], Line] = {}  # also by priority
        self._lock = threading.RLock()  # for joining and leaving lines; a signal handler may interrupt that
        self.refunds = 0  # how many turns were given back
        self._epochs: dict[int, float] = {}  # by shard: when its cluster time was 0, as far as the answers tell

    @contextlib.contextmanager
    def in_line(self, take: Take, max_wait_ms: int, terms: object = None) -> Iterator[tuple[Line, Waiter]]:
        """See `Waiter` for the terms."""
        _wire.charge(take, "")  # checks it
        take = replace(take, costs=dict(take.costs or {}))  # the caller's may change
        me = Waiter(take, terms, time.monotonic() + max_wait_ms / 1000, self._new_alarm())
        name = (buckets_of(take), bool(take.priority))
        with self._lock:
            line = self._lines[name] = self._lines.get(name) or Line()
            line.join(me)
        try:
            if terms is not None:
                self.takes.add(me)
            yield line, me
        finally:
            with self._lock:
                line.leave(me)
                if not line.calls:
                    del self._lines[name]
            self.takes.discard(me)

    def paused(self, bucket: Bucket) -> None:
        """Make the sleepers of a bucket ask again."""
        for (buckets, _), line in self._lines.copy().items():
            if bucket in buckets:
                line.restart()

    def freed(self, take: Take) -> None:
        """Let the first calls like this one ask at once, because a permit or some tokens are back."""
        if not self._lines:
            return
        buckets = buckets_of(take)
        names = {buckets, *((bucket,) for bucket in buckets)}  # also the lines for each of its budgets alone
        for name in itertools.product(names, (True, False)):
            if line := self._lines.get(name):
                line.freed()

    def wake_all(self) -> None:
        for line in list(self._lines.values()):
            for waiter in list(line.calls):
                waiter.alarm.set()

    def time_of(self, turn: _wire.Turn, sent: float) -> float:
        """Return when the cluster has decided.

        A wait counts from then: if its answer was slow, say because the leader has failed, the take would otherwise
        go ahead together with later ones.
        """
        received = time.monotonic()
        if not turn.shard:
            return received
        decided = min(max(self._epochs.get(turn.shard, math.inf) + turn.time, sent), received)
        self._epochs[turn.shard] = decided - turn.time
        return decided
