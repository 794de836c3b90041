"""What a line's latest turn says about the next ones."""

import time
from collections import defaultdict
from collections.abc import Sequence

from .._types import LimitState, State, Take
from .._wire import Turn


class Tokens:
    """Adds up the costs of some calls."""

    def __init__(self) -> None:
        self._cost = 0
        self._named: dict[str, int] = defaultdict(int)  # what each limit gets in addition

    def add(self, take: Take, times: int) -> None:
        self._cost += times * take.cost
        for name, cost in (take.costs or {}).items():
            self._named[name] += times * (cost - take.cost)

    def of(self, limit: str) -> int:
        return self._cost + self._named[limit]


def limits_of(state: State) -> Sequence[LimitState]:
    """Return the limits of all budgets. An answer doesn't name a single one."""
    if state.budgets:
        return [limit for budget in state.budgets for limit in limits_of(budget)]
    return state.limits or [LimitState("", state.limit, state.remaining, state.retry_after, state.reset_after)]


def rest_of(state: State, *stand_ins: str) -> float:
    """Return how long the longest of some stand-ins, such as "(pause)", holds the key back."""
    limits = [limit for limit in limits_of(state) if limit.name in stand_ins]
    return max((max(limit.retry_after, limit.reset_after) for limit in limits), default=0.0)


class Forecast:
    """Its times are those of time.monotonic."""

    def __init__(self, turn: Turn, sent: float, at: float) -> None:
        self.sent, self._turn, self._at = sent, turn, at
        self._round_trip = min(time.monotonic() - sent, 0.1)

    @property
    def is_stalled(self) -> bool:
        """Whether the turn is so far off that the store would deny a take that doesn't wait."""
        return self._at - time.monotonic() > 0.5

    def has_room(self, take: Take, takes: int) -> bool:
        """Return whether so many takes may ask at once.

        A fast line needs that, but their turns must not lie far ahead. So they may ask for half of what remains, since
        other processes ask too, and for the refill of two round trips.
        """
        costs = take.costs or {}
        for limit in limits_of(self._turn.decision):
            share = 2 * self._round_trip / max(limit.reset_after - self._turn.wait, 0.001)
            each = costs.get(limit.name, take.cost) if limit.name else max([take.cost, *costs.values()])
            if takes * each > limit.remaining / 2 + max(limit.limit - limit.remaining, 0) * share:
                return False
        return True

    def is_outdated_by(self, turn: Turn) -> bool:
        """Return whether the limits have been edited since."""
        return bool(self._turn.refills) and turn.revision > self._turn.revision and turn.refills != self._turn.refills

    def earliest(self, more: Tokens) -> float:
        """Return a time before which some more tokens can't be there. Other processes can only make that later."""
        wait = 0.0
        for each in self._turn.refills:  # it may be full at the turn
            wait = max(wait, (more.of(each["name"]) / each["limit"] - 1) * each["window_ms"] / 1000)
        return self._at + wait
