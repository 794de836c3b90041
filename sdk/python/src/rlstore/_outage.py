"""What a client knows in an outage, without I/O. Its threads, event loops and forked children share that.

Threads need no lock: a race costs one probe or one line of the log at most.
"""

import logging
import math
import time
from collections import OrderedDict
from collections.abc import Callable, Sequence
from typing import Any

from . import _wire
from ._errors import RlstoreError
from ._http import GATEWAY_ERRORS, Exchange
from ._nodes import Node
from ._types import Decision

PROBE_INTERVAL = 0.5  # seconds
FRESH = (
    3.0  # seconds from its start in which a failed probe counts, so what a process knew before it was frozen doesn't
)
QUIET = 10.0  # seconds between warnings about calls that pass
MAX_REMEMBERED = 32_768  # policies, and likewise denied keys
DENIED_FOR = 60.0  # seconds; a node says the same if no refill would help
LACKS_POLICIES = "this node does not have all the policies"  # so it can't apply their rules, as while it starts
AWAITS_RESTORE = "the cluster is waiting for a restore"  # its nodes are ready, but a retry won't help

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

    def await_restore(self) -> None:
        """The nodes are back without their data, so the outage goes on for on_unavailable_for."""
        self._undecided_since, self._awaits_restore = self._undecided_since or time.monotonic(), True

    def decided(self) -> None:
        self._undecided_since, self._awaits_restore = None, False

    def timed_out(self, error: RlstoreError) -> None:
        self._undecided_since = self._undecided_since or time.monotonic()
        if self.since is None:
            self.since, self._cause = time.monotonic(), str(error)
        self._report_start()

    def ended(self, exchange: Exchange) -> None:
        self._answers[exchange.node] = exchange.done

    def probed(self, probe: Exchange) -> None:
        """Any other answer than "not ready" ends the outage, so that calls fail for a wrong certificate or path."""
        self.ended(probe)
        if probe.status in GATEWAY_ERRORS or not (probe.status or probe.untrusted):
            self._unready_at[probe.node] = max(self._unready_at[probe.node], probe.began)
            self._report_start()
            return
        self._unready_at[probe.node], self.since = -math.inf, None
        if self._is_reported:
            self._is_reported = False
            log.warning("the outage is over: %s is back", probe.node.url)

    def passed(self, error: RlstoreError) -> None:
        if (now := time.monotonic()) >= self._quiet_until:
            self._quiet_until = now + QUIET
            log.warning("on_unavailable decides calls, and nothing is charged: %s", error)

    def _report_start(self) -> None:
        if self.is_on and not self._is_reported:
            self._is_reported = True
            log.error("no node is ready, so calls don't wait until one is back: %s", self._cause)


class Rules:
    """The policies' on_unavailable, as the latest decisions have told it."""

    def __init__(self, outage: Outage) -> None:
        self._outage = outage
        self._open_for: OrderedDict[str, float | None] = OrderedDict()  # seconds; None if the policy is off
        self._anonymous: OrderedDict[str, str] = OrderedDict()  # whose rule applies to a policy's anonymous takes
        self._denied: OrderedDict[tuple[str, str], bool] = OrderedDict()  # by an override

    def learn(self, request: _wire.Json, answer: _wire.Json) -> None:
        if answer["source"] != "remembered":
            self._outage.decided()
        elif answer["limits"][-1]["name"] == "(deny)":
            answer = answer | {"source": "override"}
        for budget, state in zip(_budgets(request), answer.get("budgets") or [answer], strict=False):
            if budget.get("anonymous"):
                part = ":anonymous" if state["policy"].endswith(":anonymous") else ""
                _remember(self._anonymous, budget["policy"], budget["policy"] + part)
            name, source, rule = self._name(budget), state["source"], state.get("on_unavailable")
            if source == "override" and not answer["allowed"] and state["retry_after_ms"]:
                _remember(self._denied, (name, budget["key"]), True)
                if self._open_for.get(name) is None:  # it isn't off any more
                    self._open_for.pop(name, None)
            else:
                self._denied.pop((name, budget["key"]), None)
            if source == "off":
                _remember(self._open_for, name, None)
            elif rule == "open":
                _remember(self._open_for, name, state.get("on_unavailable_for_ms", math.inf) / 1000)
            elif rule or source != "override":
                self._open_for.pop(name, None)

    def decide(self, request: _wire.Json) -> Decision | None:
        """Return None if the take must fail."""
        duration, passes = self._outage.duration, True
        for budget in _budgets(request):
            name = self._name(budget)
            open_for = self._open_for.get(name, 0.0)
            if open_for is None:
                continue
            if (name, budget["key"]) in self._denied:
                return Decision(0, 0, DENIED_FOR, DENIED_FOR, "override", allowed=False)
            passes &= duration < open_for
        return _wire.open_decision() if passes else None

    def _name(self, budget: _wire.Json) -> str:
        policy: str = budget["policy"]
        return self._anonymous.get(policy, f"{policy}:anonymous") if budget.get("anonymous") else policy


def _budgets(request: _wire.Json) -> list[_wire.Json]:
    return [request, *request.get("also", ())]


def _remember(memory: OrderedDict[Any, Any], key: object, value: object) -> None:
    memory[key] = value
    try:
        memory.move_to_end(key)
    except KeyError:  # another thread has learned something newer
        return
    if len(memory) > MAX_REMEMBERED:
        memory.popitem(last=False)
