"""Implements a policy's remember_denials (cached denials).

The Go client's internal/pipeline/localdecide/denials.go explains the rule.
"""

import math
import re
import time
from dataclasses import dataclass, field
from typing import NamedTuple

from .._types import Take
from .._wire import Json, key_text

DENIALS_TO_REMEMBER = 5
MAX_KEYS = 16_384
MAX_TAKES_OF_KEY = 4
SWEEP_EVERY = 0.25  # seconds
REPORT_WITHIN = 30.0


class DeniedTake(NamedTuple):
    """Its times are those of time.monotonic."""

    answer: Json
    received: float
    until: float
    over_at: float  # another denial then begins the count anew
    times: list[float]  # of the denials, until there are enough


@dataclass(slots=True)
class DeniedKey:
    takes: dict[tuple[bool, int], DeniedTake] = field(default_factory=dict)  # by anonymity and cost
    forgotten_at: float = 0.0  # answers to earlier requests are outdated
    unreported: int = 0
    repeated_at: float = 0.0


def is_plain(take: Take) -> bool:
    """Return whether only a shortage of tokens can deny a take, and whether its denial changes nothing."""
    has_own_id = take.request_id is not None and not take.request_id.startswith("disposable:")
    return not (take.also or take.costs or take.priority or take.overdraw or has_own_id)


class Denials:
    """Caches denials that the cluster returns repeatedly. It has no lock: a race only loses a count."""

    def __init__(self) -> None:
        self._keys: dict[tuple[str, str], DeniedKey] = {}
        self._swept_at = 0.0

    def repeat(self, take: Take, headers: bool) -> Json | None:
        """Return a cached denial, if there is one. The take must be valid."""
        entry = self._keys.get(_bucket(take)) if self._keys else None
        denied = entry and is_plain(take) and entry.takes.get((bool(take.anonymous), take.cost))
        if not entry or not denied or len(denied.times) < DENIALS_TO_REMEMBER:
            return None
        now = time.monotonic()
        if now >= denied.until or (headers and "headers" not in denied.answer):
            return None
        entry.unreported, entry.repeated_at = entry.unreported + 1, now
        return _count_down(denied.answer, int((now - denied.received) * 1000))

    def report(self, take: Take) -> Json:
        """Return the field that says how often it has repeated a denial of the key since the last call."""
        entry = self._keys.get(_bucket(take)) if self._keys else None
        if not entry or not entry.unreported:
            return {}
        unreported, entry.unreported = entry.unreported, 0
        return {} if time.monotonic() - entry.repeated_at > REPORT_WITHIN else {"repeated_denials": unreported}

    def learn(self, take: Take, answer: Json, sent: float) -> None:
        duration = answer.get("remember_denial_ms", 0) / 1000
        if not duration or answer["duplicate"] or answer["source"] in ("open", "local") or not is_plain(take):
            return
        name, now = (bool(take.anonymous), take.cost), time.monotonic()
        entry = self._keys.get(_bucket(take)) or self._add(take, now)
        if entry is None or sent < entry.forgotten_at:
            return
        takes = {other: denied for other, denied in entry.takes.items() if now <= denied.over_at}
        times = takes[name].times if name in takes else []
        if len(times) < DENIALS_TO_REMEMBER:
            times = [at for at in times if now - at <= duration] + [now]
        until = sent + min((answer["retry_after_ms"] - 1) / 1000, duration)  # the cluster rounds the wait up
        if name in takes or len(takes) < MAX_TAKES_OF_KEY:
            takes[name] = DeniedTake(_count_down(answer, 0), now, until, max(now, until) + duration, times)
        entry.takes = takes

    def forget(self, request: Json) -> None:
        """Drop the denials of the keys that a request gives tokens. One for an override may concern any key."""
        budgets = (request, *request.get("also", ()))
        names = [(each["policy"], each["key"]) for each in budgets] if "policy" in request else list(self._keys)
        for name in names:
            if entry := self._keys.get(name):
                entry.takes, entry.forgotten_at = {}, time.monotonic()

    def _add(self, take: Take, now: float) -> DeniedKey | None:
        """A sweep also drops the keys with a single denial, so that a flood of keys keeps no frequent one out."""
        if len(self._keys) >= MAX_KEYS and now - self._swept_at >= SWEEP_EVERY:
            self._swept_at = now
            for name, entry in self._keys.copy().items():
                if not any(len(denied.times) > 1 and now <= denied.over_at for denied in entry.takes.values()):
                    self._keys.pop(name, None)
        return self._keys.setdefault(_bucket(take), DeniedKey()) if len(self._keys) < MAX_KEYS else None


def _bucket(take: Take) -> tuple[str, str]:
    return take.policy, key_text(take.key)


def _count_down(answer: Json, age_ms: int) -> Json:
    """Return a copy of a denial as it would look some time later."""

    def later(limit: Json) -> Json:
        return limit | {name: max(limit[name] - age_ms, 0) for name in ("retry_after_ms", "reset_after_ms")}

    def less(text: str | int) -> int:
        return max(int(text) - seconds, 0)

    copy = later(answer)
    copy["source"], copy["limits"] = "remembered", [later(limit) for limit in answer.get("limits", ())]
    seconds: int = math.ceil(answer["retry_after_ms"] / 1000) - math.ceil(copy["retry_after_ms"] / 1000)
    if "headers" not in answer:
        return copy
    copy["headers"], tightest = dict(answer["headers"]), answer.get("tightest", {})
    for name, value in answer["headers"].items() if seconds else ():
        if name.lower() in ("retry-after", "x-ratelimit-reset") and int(value) != tightest.get("reset_at"):
            copy["headers"][name] = str(less(value))
        elif name.lower() == "ratelimit":
            copy["headers"][name] = re.sub(r"(?<=;[tw]=)\d+", lambda t: str(less(t[0])), value)
    if tightest:
        copy["tightest"] = tightest | {"reset_seconds": less(tightest["reset_seconds"])}
    return copy
