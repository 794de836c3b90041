"""Tracks a client's outage state, without I/O. The client's threads, event loops and forked children share it.

No lock is needed, because a race costs at most one extra probe or log line.
"""

import contextlib
import logging
import math
import time
from collections.abc import Callable, Sequence
from typing import Any

from .._core import AWAITS_RESTORE, Call
from .._errors import RlstoreError
from .._transport.http import Exchange
from .._transport.nodes import Node
from .._transport.watch import FRESH

QUIET = 10.0  # seconds between warnings about calls that pass

log = logging.getLogger("rlstore")


class Outage:
    """Lets only the first calls wait. It begins when a call has timed out and no node is ready, and ends when one is.

    Meanwhile, a call isn't repeated once a node has answered it. That node has applied the policy's on_unavailable.
    If no node answers at all, the outage is total, and a call ends without an attempt.
    """

    def __init__(self, nodes: Sequence[Node], is_in_use: Callable[[], bool]) -> None:
        self.since: float | None = None  # in time.monotonic: the first timeout since a node was last ready
        self._undecided_since: float | None = None  # the same since the last decision
        self._awaits_restore = False
        self._is_in_use = is_in_use
        self._unready_at = dict.fromkeys(nodes, -math.inf)
        self._answers = dict.fromkeys(nodes, True)
        self._cause = ""
        self._is_reported = False
        self._quiet_until = -math.inf

    @property
    def is_on(self) -> bool:
        return self.since is not None and time.monotonic() - min(self._unready_at.values()) < FRESH

    @property
    def is_total(self) -> bool:
        return self.is_on and not any(self._answers.values())

    @property
    def needs_probes(self) -> bool:
        return self.since is not None and self._is_in_use()

    @property
    def duration(self) -> float:
        since = self._undecided_since if self._awaits_restore else self.since
        return 0.0 if since is None else time.monotonic() - since

    def decided(self) -> None:
        self._undecided_since, self._awaits_restore = None, False

    def gave_up(self, call: Call[Any], error: RlstoreError, timed_out: bool) -> object:
        """Return the result that a call gets instead of its error, or None. Only an outage lets `Rules` give one."""
        awaits_restore = call.problem is not None and call.problem.undecided == AWAITS_RESTORE
        is_outage = timed_out or self.is_on or awaits_restore
        if not (error.unavailable and is_outage):
            return None
        now = time.monotonic()
        self._awaits_restore |= awaits_restore  # the nodes are back without their data, so on_unavailable_for runs on
        if timed_out or awaits_restore:
            self._undecided_since = self._undecided_since or now
        if timed_out and self.since is None:
            self.since, self._cause = now, str(error)
        self._report_start()
        result = call.fail_open(call.problem) if call.fail_open else None
        if result is not None and now >= self._quiet_until:
            self._quiet_until = now + QUIET
            _log(logging.WARNING, "calls are falling back to on_unavailable and are not charged: %s", error)
        return result

    def ended(self, exchange: Exchange) -> None:
        self._answers[exchange.node] = exchange.done

    def probed(self, probe: Exchange) -> None:
        """Any other answer than "not ready" ends the outage, so that calls fail for a wrong path."""
        self.ended(probe)
        if probe.is_gateway_error() or not probe.status:
            self._unready_at[probe.node] = max(self._unready_at[probe.node], probe.began)
            self._report_start()
            return
        self._unready_at[probe.node], self.since = -math.inf, None
        if self._is_reported:
            self._is_reported = False
            _log(logging.WARNING, "the outage is over: %s is back", probe.node.url)

    def _report_start(self) -> None:
        if self.is_on and not self._is_reported:
            self._is_reported = True
            _log(logging.ERROR, "no node is ready, so calls don't wait until one is back: %s", self._cause)


def _log(level: int, message: str, detail: object) -> None:
    """An exception from the application's log handler would leave calls unfinished and the probes unstarted."""
    with contextlib.suppress(Exception):
        log.log(level, message, detail, stacklevel=2)
