"""Decides whether a take should wait for the batches in flight.

Waiting costs up to a round trip, but waiting takes form a batch, which saves CPU time. Takes therefore wait only when
there are signs of a CPU shortage:

    sign                                                    where CPU is short
    50 takes have arrived within 0.1 s, or are unanswered   this process, if each take were a separate request
    most batches take 1.5 times as long as the fastest      this process or the cluster; network latency is constant
"""

import math
import time
from collections import deque

MANY_TAKES = 50
RECENTLY = 0.1  # seconds
SLOW = 1.5  # times the floor; with two batches in flight, waiting costs less than that
PERIOD = 10.0  # seconds; the floor is the time of the fastest batch in this period and the one before
MEMORY = 16  # batches after which one has lost about two thirds of its weight


class Pace:
    """Its `BatchQueue`'s lock guards it. All times are in time.monotonic."""

    def __init__(self) -> None:
        self._arrivals: deque[float] = deque(maxlen=MANY_TAKES)
        self._floor = self._floor_of_period = math.inf
        self._period_end = -math.inf
        self._slow_share = 0.0  # of the recent batches, from 0 to 1

    def should_wait(self, unanswered: int) -> bool:
        have_many_arrived = len(self._arrivals) == MANY_TAKES and time.monotonic() - self._arrivals[0] < RECENTLY
        return have_many_arrived or unanswered >= MANY_TAKES or self._slow_share > 0.5

    def note_take(self) -> None:
        self._arrivals.append(time.monotonic())

    def note_answer(self, began: float, ended: float) -> None:
        """Take note of a batch that has succeeded."""
        if ended >= self._period_end:
            self._floor, self._floor_of_period = self._floor_of_period, math.inf
            self._period_end = ended + PERIOD
        took = ended - began
        self._floor = min(self._floor, took)
        self._floor_of_period = min(self._floor_of_period, took)
        is_slow = took > SLOW * self._floor
        self._slow_share += (is_slow - self._slow_share) / MEMORY
