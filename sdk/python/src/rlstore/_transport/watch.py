"""Distinguishes an unresponsive node from a slow one, without I/O. No lock is needed: a race costs at most one probe.

If a request is pending and its node has sent nothing for a while, the client probes that node's readiness. After the
same interval again, it probes the other nodes, and it switches only if one of them does better despite the first node's
head start. The client therefore stays if the cluster is electing a leader, if all nodes are far away, or if this
process or its network is the problem.

A single endpoint may be a load balancer, where a probe says nothing about any other connection. In that case, an
overdue request abandons its connection as soon as another connection reaches a ready node.
"""

import math
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Protocol

from .._clock import Clock
from .._core import Call
from .._errors import RlstoreError
from .http import Exchange
from .nodes import Config, Node, Nodes

PATIENCE = 0.15  # seconds, at least; twice this is about the time after which a cluster replaces an unresponsive leader
MAX_PATIENCE = 0.5  # seconds; however slow a node has been, it can answer a probe in this time
FRESH = 3.0  # seconds from its start in which a failed probe counts, so that one from before a freeze doesn't
PROBE_TIMEOUT = 1.0  # seconds
SLOW_MEMORY = 10.0  # seconds
RECONNECT_BURST = 4  # behind one address; if that many new connections haven't led to a better node, one a second
SILENT_BURST = 8  # the same for those that get no answer at all, because each may meet the one frozen node

# Sends a request in the background, and passes it to the function when it has ended.
SendProbe = Callable[[Exchange, Callable[[Exchange], None]], None]


@dataclass(slots=True)
class _Record:
    """What the client knows about a node. The times are those of the clock."""

    latency: float = 0.0  # a moving average
    answered_at: float = -math.inf  # a call or a probe
    served_at: float = -math.inf  # it answered a call, or said that it is ready
    left_at: float = -math.inf
    next_probe_at: float = -math.inf
    silent_probes: int = 0  # on new connections, since the last answer
    slow_at: float = -math.inf  # of the latest answer that took longer than an unresponsive connection is waited for
    slow: float = 0.0  # how long that took


class Health(Protocol):
    """What a transport asks and tells the client's `Outage`."""

    since: float | None

    @property
    def is_on(self) -> bool: ...
    @property
    def is_total(self) -> bool: ...
    @property
    def needs_probes(self) -> bool: ...
    def ended(self, exchange: Exchange) -> None: ...
    def probed(self, probe: Exchange) -> None: ...
    def gave_up(self, call: Call[Any], error: RlstoreError, timed_out: bool) -> object: ...


class Watch:
    def __init__(self, config: Config, nodes: Nodes, clock: Clock, outage: Health, send: SendProbe) -> None:
        self._config, self._nodes, self._clock, self._outage, self._send = config, nodes, clock, outage, send
        self._records = {node: _Record() for node in config.nodes}
        self.stale_until = -math.inf  # in time.monotonic; a connection without a later answer gets no more requests
        self._reconnects_paid_at = -math.inf  # in time.monotonic

    def should_leave(self, exchange: Exchange) -> bool:
        """Return whether to stop waiting for the node. An exchange asks once per tick, which sends the probes."""
        record = self._records[exchange.node]
        if len(self._records) == 1:
            return self._should_leave_connection(exchange, record)
        if exchange.start > record.left_at and (better := self._find_better(exchange.node, exchange.start)):
            record.left_at = self._clock.now
            self._nodes.note(exchange.node, answered=False)
            self._nodes.promote(better)
        return exchange.start <= record.left_at

    def _should_leave_connection(self, exchange: Exchange, record: _Record) -> bool:
        """Each try doubles the patience, so that a shard that is only slow gets to answer."""
        now = self._clock.now
        slow = record.slow if now - record.slow_at < SLOW_MEMORY else 0.0
        patience = max(PATIENCE, 2 * record.latency, slow) * 2.0 ** min(exchange.tries, 8)
        overdue_at = exchange.start + 2 * patience
        if now < overdue_at:
            return False
        if now >= record.next_probe_at and self._may_reconnect():
            self.stale_until = max(self.stale_until, time.monotonic() - (now - exchange.start - patience))
            self._probe(exchange.node, ended=self._probed_new_connection)
            record.silent_probes += 1
            record.next_probe_at = now + (PATIENCE / 2 if record.silent_probes < SILENT_BURST else 1)
        return record.served_at >= overdue_at

    def _find_better(self, node: Node, waiting_since: float) -> Node | None:
        own, now = self._records[node], self._clock.now
        patience = min(max(PATIENCE, 2 * own.latency), MAX_PATIENCE)
        quiet_since = max(waiting_since, own.served_at)
        if now >= quiet_since + patience:
            self._probe(node)
        overdue_at = quiet_since + 2 * patience
        if now < overdue_at:
            return None
        silent = own.answered_at <= quiet_since  # otherwise it isn't ready, and may be partitioned from its cluster
        for other, record in self._records.items():
            if (record.answered_at if silent else record.served_at) >= overdue_at:
                return other
        self.probe_all()
        return None

    def ended(self, exchange: Exchange) -> None:
        """Take note of the end of an attempt."""
        self._nodes.note(exchange.node, answered=exchange.done)
        self._outage.ended(exchange)
        if exchange.done:
            record, now = self._records[exchange.node], self._clock.now
            record.answered_at = record.served_at = now
            record.silent_probes = 0
            if now - exchange.start > 2 * PATIENCE:
                record.slow_at, record.slow = now, now - exchange.start
            record.latency += (min(now - exchange.start, PROBE_TIMEOUT) - record.latency) / 8

    def was_late(self, exchange: Exchange) -> None:
        """Take note of an attempt that has used most of its time."""
        is_one_address = len(self._records) == 1
        if not exchange.done and not is_one_address:
            # The next attempt will be long, and a firewall may have forgotten the other nodes' connections too.
            self.stale_until = max(self.stale_until, exchange.began)
        elif exchange.done and is_one_address and time.monotonic() - self.stale_until > SLOW_MEMORY:
            # Patience grows with a node that gets slower and slower. Leave it only seldom, because all may be slow.
            self.move_on()

    def move_on(self) -> None:
        """Leave a node that can't help. Probes show whether the avoided ones are back, so no call has to."""
        if len(self._records) == 1 and self._may_reconnect():  # the next connection may get another node
            self._count_reconnect()
            self.stale_until = time.monotonic()
        for node in self._nodes.avoided():
            self._probe(node)

    def _may_reconnect(self) -> bool:
        return self._reconnects_paid_at - time.monotonic() <= RECONNECT_BURST - 1

    def _count_reconnect(self) -> None:
        now = time.monotonic()
        self._reconnects_paid_at = min(max(self._reconnects_paid_at, now) + 1, now + RECONNECT_BURST)

    def probe_all(self, force: bool = False) -> None:
        """`force` is for probes in the background, because the clock stands still while no call waits."""
        if self._outage.is_total:  # or each dead connection would use up a probe
            self.stale_until = time.monotonic()
        for node in self._records:
            self._probe(node, force)

    def _probe(self, node: Node, force: bool = False, ended: Callable[[Exchange], None] | None = None) -> None:
        record, now = self._records[node], self._clock.now
        if force or now >= record.next_probe_at:
            record.next_probe_at = end = now + PROBE_TIMEOUT
            probe = Exchange(self._config, node, "GET", "/readyz", {}, {}, self._clock, end)
            self._send(probe, ended or self._probed)

    def _probed_new_connection(self, probe: Exchange) -> None:
        if probe.done:
            self._count_reconnect()
        self._probed(probe)

    def _probed(self, probe: Exchange) -> None:
        record = self._records[probe.node]
        if probe.status == 200:
            record.served_at = self._clock.now
        if probe.done:
            record.answered_at, record.silent_probes = self._clock.now, 0
        if record.silent_probes < SILENT_BURST:
            record.next_probe_at = probe.start + PATIENCE
        if probe.done or self._outage.since is not None:
            self._nodes.note(probe.node, answered=probe.done)
        self._outage.probed(probe)
