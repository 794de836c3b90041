"""Measures a line's rate since a limit first made it wait. The line keeps that rate in an outage that fails open."""

import math
from collections.abc import Sequence

from .._types import Take
from .._wire import Gate, Turn

MEMORY = 10.0  # seconds for which a line remembers its share of a limit, roughly


class Pace:
    def __init__(self) -> None:
        self._gates: Sequence[Gate] = ()  # of the latest turn with a wait; `remaining` counts down from there
        self._last = self.paid = 0.0  # the latest turn, and when the limits have regained the tokens of all turns
        # In `_span`, the cluster has given the line what the limits gain in `_earned`. Other processes got the rest.
        self._span = self._earned = 0.0
        self.is_unbroken = False  # no pause and no outage has come since the latest turn

    def record(self, take: Take, at: float) -> None:
        """Note that a call goes ahead at some time."""
        gap, window = self._refill(take)
        self._last = max(self._last, at)
        self.paid = self._last + min(max(self.paid - self._last, 0) + gap, window)  # a window's turns come at once
        self._gates = [gate._replace(remaining=max(0, gate.remaining - gate.cost_of(take))) for gate in self._gates]

    def learn(self, take: Take, at: float, turn: Turn) -> None:
        """Like `record`, for a turn from the cluster."""
        if turn.wait:
            self._gates = turn.gates
        if self.is_unbroken:
            gap, window = self._refill(take)
            held = min(max(at - self._last, 0), turn.wait)  # a stall of this process is nobody's share
            self._span, self._earned = self._span + held, self._earned + gap
            if self._span > max(MEMORY, 4 * window):
                self._span, self._earned = self._span / 2, self._earned / 2
        else:
            self._last = self.paid = at
        self.is_unbroken = bool(self._gates)
        self.record(take, at)

    def next(self, take: Take) -> float:
        """Return when a call may go ahead without the cluster: never, if the pace is unknown."""
        gap, _ = self._refill(take)
        if 0 < self._earned < self._span:
            gap *= self._span / self._earned
        return max(self.paid, self._last + gap) if gap else math.inf

    def _refill(self, take: Take) -> tuple[float, float]:
        """Return how long the limits that lack the tokens of a call need to gain them, and their longest window."""
        gap = window = 0.0
        for gate in self._gates:
            if gate.limit and (cost := gate.cost_of(take)) > gate.remaining:
                gap, window = max(gap, gate.window * cost / gate.limit), max(window, gate.window)
        return gap, window
