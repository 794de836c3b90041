"""Tracks which endpoint leads a key's shard, without I/O. No lock is needed: a race costs at most one survey.

Sending a take directly to its leader saves a round trip. The result is only a hint, because any node forwards a take.
It applies only to strict policies: under other policies a node serves takes from memory, so all calls must go to the
same node.
"""

import contextlib
import math
import time

from .._clock import Clock
from .._core import Problem
from .._wire import Json
from .http import Exchange
from .nodes import Config, Node
from .slot import slot
from .watch import PROBE_TIMEOUT, SendProbe

# A survey asks each endpoint which slots it leads. It needs both, so that it adds little to the load of the takes.
SURVEY_TAKES = 100  # since the last survey
SURVEY_INTERVAL = 30.0  # seconds
MAX_POLICIES = 10_000  # as many as a cluster can have


class Leaders:
    def __init__(self, config: Config, clock: Clock, send: SendProbe) -> None:
        self._config, self._clock, self._send = config, clock, send
        self._slots: dict[Node, list[range]] = {node: [] for node in config.nodes}
        self._is_strict: dict[str, bool] = {}  # by policy: whether all its decisions have been
        self._takes = 0
        self._surveyed_at = -math.inf  # in time.monotonic

    def find(self, policy: str, key: str) -> Node | None:
        """Return the endpoint for a take, if one has said that it leads the key's shard."""
        if len(self._slots) == 1 or not self._is_strict.get(policy):
            return None
        self._survey_if_due()
        wanted = slot(key)
        return next((node for node, led in self._slots.items() if any(wanted in slots for slots in led)), None)

    def note_modes(self, answer: Json) -> None:
        """Take note of the modes in the answer to a batch."""
        with contextlib.suppress(LookupError, AttributeError, TypeError):  # its calls fail with the reason
            for result in answer["results"]:
                policy = result.get("policy")
                has_room = policy in self._is_strict or len(self._is_strict) < MAX_POLICIES
                if "mode" in result and has_room:
                    self._is_strict[policy] = result["mode"] == "strict" and self._is_strict.get(policy, True)

    def forget(self, node: Node) -> None:
        """Stop preferring a node that has failed, until the next survey."""
        self._slots[node] = []

    def _survey_if_due(self) -> None:
        self._takes += 1
        if self._takes < SURVEY_TAKES or time.monotonic() - self._surveyed_at < SURVEY_INTERVAL:
            return
        self._takes, self._surveyed_at = 0, time.monotonic()
        end = self._clock.now + PROBE_TIMEOUT
        for node in self._slots:
            self._send(Exchange(self._config, node, "GET", "/v1/cluster", {}, {}, self._clock, end), self._learn)

    def _learn(self, survey: Exchange) -> None:
        self.forget(survey.node)
        cluster = survey.answer()
        if isinstance(cluster, Problem):  # as from an edge
            return
        with contextlib.suppress(LookupError, TypeError):
            self._slots[survey.node] = _led_slots(cluster)


def _led_slots(cluster: Json) -> list[range]:
    shards = {shard["id"] for shard in cluster["shards"] if shard["leader"] == cluster["node_id"]}
    return [range(each["from"], each["to"] + 1) for each in cluster["slot_map"]["ranges"] if each["shard"] in shards]
