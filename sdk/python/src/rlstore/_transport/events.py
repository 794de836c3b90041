"""Parses and resumes the event stream, without I/O."""

import json
import logging
import time
from dataclasses import fields

from .._clock import Clock
from .._core import Problem
from .._errors import NotAppliedError
from .._types import Event
from .._wire import Json, parse_time
from .batching import ATTEMPT, Core
from .http import Exchange
from .nodes import Node, Nodes

SILENCE = 45.0  # seconds for which a stream may be silent; nodes send a comment every 15
MAX_EVENT = 64 << 10  # bytes; real ones are much shorter
_FIELDS = frozenset(field.name for field in fields(Event))

log = logging.getLogger("rlstore")


class Follower:
    """Follows the events from one stream to the next. It stays with a node, because only that one knows its ids."""

    def __init__(self, core: Core, past: bool) -> None:
        self._config, self._nodes, self._past = core.config, Nodes(core.config.nodes), past
        self._clock = Clock(0.5)  # coarse, because a stream mostly waits
        self._node: Node | None = None  # of the latest stream
        self._last_id = ""
        self._open = False
        self._failures = 0
        self._down_since = time.monotonic()

    def next_exchange(self) -> Exchange:
        node, self._open = self._nodes.pick(), False
        path = "/v1/events?past=true" if self._past and self._node is None else "/v1/events"
        headers = {"Last-Event-ID": self._last_id} if node == self._node and self._last_id else {}
        return Exchange(self._config, node, "GET", path, {}, headers, self._clock, self._clock.now + ATTEMPT)

    def read(self, exchange: Exchange) -> list[Event]:
        """Return the events that have arrived since the last call."""
        events: list[Event] = []
        if exchange.status != 200:
            return events
        if not self._open and self._node not in (None, exchange.node):
            self._last_id = ""
            events.append(Event("gap"))
        if not self._open or b"\n\n" in exchange.content:
            exchange.note_node()
            self._open, self._node = True, exchange.node
            exchange.end = self._clock.now + SILENCE
        *blocks, exchange.content = exchange.content.split(b"\n\n")
        try:
            if len(exchange.content) > MAX_EVENT:
                raise ValueError("an event is too long")
            for block in blocks:
                self._failures = 0  # only now, because a proxy may end each stream at once
                lines = dict(line.partition(": ")[::2] for line in block.decode().split("\n"))
                self._last_id = lines.get("id", self._last_id)  # a stream starts with an id but no data
                if "data" in lines:
                    events.append(_event(json.loads(lines["data"])))
        except (ValueError, AttributeError, TypeError) as error:
            raise exchange.foreign() from error
        return events

    def ended(self, exchange: Exchange, problem: Problem | None) -> float:
        """Return the seconds to wait before the next stream, or raise an error if there can be none."""
        now = time.monotonic()
        if problem is None and not self._open:
            answer = exchange.answer()
            problem = answer if isinstance(answer, Problem) else exchange.foreign()
        if self._open:
            self._down_since = now
        else:
            self._nodes.demote(exchange.node)
        overdue = now - self._down_since >= self._config.timeout
        has_tried_all = self._failures + 1 >= self._config.failures.enough_attempts
        is_unanswered = problem is not None and problem.code == "unavailable"
        if is_unanswered and (has_tried_all or overdue) and (mistake := self._config.failures.tls_mistake()):
            raise NotAppliedError("tls", mistake)
        if problem and (not problem.retryable or (overdue and self._node is None)):
            raise NotAppliedError(problem.code, problem.detail)
        if problem and overdue:
            self._down_since = now
            log.warning("cannot stream events from any node; retrying: %s", problem.detail)
        self._failures += 1
        return min(0.02 * 2.0 ** min(self._failures, 6), 1.0)


def _event(doc: Json) -> Event:
    known = {name: value for name, value in doc.items() if name in _FIELDS}
    return Event(**{**known, "at": parse_time(doc.get("at"))})
