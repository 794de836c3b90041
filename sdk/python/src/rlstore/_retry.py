"""Retries a commit or cancel that failed during an outage, because otherwise the estimate would be billed."""

import logging
import time
from typing import Any

from ._core import Call, Flow

PAUSE = 0.5  # seconds between calls

log = logging.getLogger("rlstore")


class Retry:
    """`what` names the call in the log. `until` is when the reservation has expired, in time.monotonic."""

    def __init__(self, call: Call[Any], what: str, until: float, earlier: Retry | None) -> None:
        self.first = self._latest = call
        self._what, self._until = what, until
        self._unknown: bool = earlier is not None and earlier.unknown
        self._error = call.error
        self._stopped = False

    @property
    def unknown(self) -> bool:
        """Whether a call may have been applied."""
        return self._unknown or self._latest.unknown or not self._latest.finished

    @property
    def worthwhile(self) -> bool:
        """Whether another call may succeed."""
        return self._latest.may_succeed_later and time.monotonic() < self._until

    def flow(self) -> Flow:
        while self.worthwhile:
            yield PAUSE
            if self._stopped:
                return
            self._unknown = self.unknown
            self._latest = Call(self.first.path, self.first.body, self.first.decode, follow_up=True)
            yield self._latest
            self._error = self._latest.error

    def stop(self) -> None:
        """Stop without a warning, because another call takes over."""
        self._stopped = True

    def end(self) -> None:
        """Stop, and warn unless a call has succeeded."""
        if self._stopped:
            return
        self.stop()
        if self._latest.error or not self._latest.finished:
            outcome = "may not have been applied" if self.unknown else "was not applied"
            log.warning("%s %s: %s", self._what, outcome, self._error)
