"""The clock that all timeouts use."""

import time


class Clock:
    """Counts only the time in which this process could have heard from the cluster.

    If the caller blocks its event loop, or the process is paused, that says nothing about the cluster, and must not
    make a take fail open. So the clock only advances when someone has waited for the cluster, and by at most one step.
    They wait for one `tick` at a time. Threads need no lock: a race costs one step at most.
    """

    def __init__(self, step: float) -> None:
        self.tick = step / 2
        self._step = step
        self.now, self._read_at = 0.0, time.monotonic()

    def advance(self) -> None:
        real = time.monotonic()
        gap, self._read_at = real - self._read_at, real
        self.now += min(max(gap, 0.0), self._step)
