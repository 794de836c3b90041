"""Rolls back what the cluster granted after a call timed out, as flows without I/O.

A timeout closes the call's connection, so only a replay with the same request id reveals the result. Replaying a call
that never arrived would apply it and could block its key, so the client first looks the id up. The replay may still be
served from a lease, or a saved denial may expire. The result is then not a duplicate and must be undone completely.

No lock is needed, because a race only exceeds a bound by one or delays a replay until the next one is added.
"""

import contextlib
import time
from collections import Counter, deque
from collections.abc import Callable
from typing import Any, NamedTuple

from .._core import Call, Flow
from .watch import Health

MAX_PENDING = 1024  # the grants of dropped replays are left to expire
MAX_WORKERS = 8  # each needs a connection
PAUSE = 0.25  # seconds before each replay
LIFETIME = 240.0  # seconds; a shard forgets a request id after five minutes
MAX_LOOKUPS = 4  # they span six seconds, because they can overtake a call that a node holds for five
LOOKUP_PAUSE = 2.0  # seconds
FOREIGN_RECEIPT = "rct_CAAAAAAAAAA"  # well-formed, for no tokens, and with a checksum that fits no key

Undo = Callable[[Any, float], object]  # gets the replay's result, and the time.monotonic before it was sent


class _Replay(NamedTuple):
    key: str
    call: Call[Any]
    undo: Undo | None
    due: float  # in time.monotonic
    until: float  # likewise
    lookups_left: int = MAX_LOOKUPS


def _lookup_for(call: Call[Any]) -> Call[None]:
    """Return a refund that fails under every policy, and to which no outage fallback applies.

    A shard checks the request id first, so the error shows if it is known.
    """
    body = {name: call.body[name] for name in ("policy", "key", "anonymous", "request_id") if name in call.body}
    return Call("/v1/refund", body | {"receipt": FOREIGN_RECEIPT}, lambda _: None, follow_up=True)


class Cleanup:
    def __init__(self, outage: Health) -> None:
        self._outage = outage
        self._pending: deque[_Replay] = deque()
        self._workers: set[object] = set()
        self.is_closed = False

    def add(self, call: Call[Any], undo: Undo | None, start: Callable[[Flow], object]) -> None:
        """`start` runs a flow without keeping the process alive, and returns something false if it can't."""
        if self.is_closed:
            return
        now = time.monotonic()
        key = call.body.get("key", call.key)
        self._pending.append(_Replay(key, call, undo, now + PAUSE, min(call.until, now + LIFETIME)))
        if len(self._pending) > MAX_PENDING:
            self._trim()
        if len(self._workers) < MAX_WORKERS:
            worker = object()
            self._workers.add(worker)
            if not start(self._work(worker)):
                self._workers.discard(worker)

    def _trim(self) -> None:
        """Drop the last replays of the keys that have the most, so that one visitor can't crowd out the others.

        This scans the whole queue, so it frees a sixteenth at once.
        """
        replays: list[_Replay] = []
        with contextlib.suppress(IndexError):  # unlike a copy, this can't duplicate a replay that a worker takes
            for _ in range(len(self._pending)):
                replays.append(self._pending.popleft())
        counts: Counter[str] = Counter()
        ranks = []  # each replay's position within its key
        for replay in replays:
            counts[replay.key] += 1
            ranks.append(counts[replay.key])
        kept = sorted(range(len(replays)), key=ranks.__getitem__)[: MAX_PENDING - MAX_PENDING // 16]
        self._pending.extendleft([replays[i] for i in sorted(kept, reverse=True)])

    def _work(self, worker: object) -> Flow:
        try:
            while not self.is_closed:
                try:
                    replay = self._pending.popleft()
                except IndexError:
                    return
                yield max(replay.due - time.monotonic(), 0)
                if time.monotonic() < replay.until and not self.is_closed:
                    yield from self._try(replay)
        finally:
            self._workers.discard(worker)

    def _try(self, replay: _Replay) -> Flow:
        if self._outage.is_on:
            self._postpone(replay)
            return
        if replay.undo:
            yield (lookup := self._bounded(_lookup_for(replay.call), replay))
            if lookup.may_succeed_later:
                self._postpone(replay)
                return
            has_arrived = lookup.error is not None and lookup.error.code == "request-id-reused"
            if not has_arrived:
                if replay.lookups_left > 1:
                    self._postpone(replay._replace(lookups_left=replay.lookups_left - 1), LOOKUP_PAUSE)
                return
        sent = time.monotonic()
        yield (call := self._bounded(replay.call.repetition(), replay))
        if call.may_succeed_later:
            self._postpone(replay)
        elif replay.undo and not call.error:
            replay.undo(call.value, sent)

    def _bounded(self, call: Call[Any], replay: _Replay) -> Call[Any]:
        call.until = replay.until
        call.is_dropped = lambda: self.is_closed
        return call

    def _postpone(self, replay: _Replay, pause: float = PAUSE) -> None:
        self._pending.append(replay._replace(due=time.monotonic() + pause))
