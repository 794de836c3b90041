"""Resolves host names without making a call wait beyond its deadline, and chooses among a name's addresses.

The system resolver can't be interrupted, so it runs in its own thread. An executor wouldn't work, because `asyncio.run`
and process exit wait for an executor's threads.

The kernel of a frozen node still accepts connections. If a name has several addresses, a new connection therefore
carries a request only after the peer has responded on it, either with its TLS handshake or to a ping.
"""

import _thread
import contextlib
import ipaddress
import itertools
import math
import socket
import sys
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Any, NamedTuple

from .http import MAX_IDLE, Exchange
from .nodes import Node
from .tls import advice_for

POLL = 0.002  # seconds between two looks at a lookup; polling works alike for threads, greenlets and tasks
PATIENCE = 0.25  # seconds, at least, in which an address must answer; then the next one is tried
MAX_PATIENCE = 1.0  # seconds


class Address(NamedTuple):
    family: int
    target: tuple[Any, ...]

    def new_socket(self) -> socket.socket:
        sock = socket.socket(self.family, socket.SOCK_STREAM, socket.IPPROTO_TCP)
        sock.setblocking(False)
        return sock


@dataclass(slots=True)
class _Lookup:
    node: Node
    addresses: Sequence[Address] = ()
    failure: str = "it has no address"
    ended_at: float = math.inf  # in time.monotonic

    def run(self) -> None:
        try:
            # With bytes, Python need not import a codec, which fails at the end of the process.
            found = socket.getaddrinfo(self.node.host.encode(), self.node.port, 0, socket.SOCK_STREAM)
            self.addresses = [Address(family, target) for family, _, _, _, target in found]
        except OSError as error:
            self.failure = str(error)
        finally:
            self.ended_at = time.monotonic()


class Trial(NamedTuple):
    """The opening of a connection to one address."""

    address: Address
    exchange: Exchange  # limits the time
    needs_ping: bool  # then the transport must send that exchange


class Lookups:
    """Runs one lookup per node at a time. If it outlasts its attempt, the next attempt gets the result."""

    def __init__(self) -> None:
        self._unused: dict[Node, _Lookup] = {}
        self._failed_at: dict[Address, float] = {}
        self._patience: dict[Node, float] = {}
        self._rotations = itertools.count()

    def start(self, exchange: Exchange) -> Callable[[], list[Address] | None]:
        """Return a function to poll. It returns the addresses, best first, or None while the lookup runs."""
        node = exchange.node
        if literal := _literal(node):
            return lambda: [literal]
        lookup = self._unused.get(node)
        if lookup is None or time.monotonic() - lookup.ended_at > MAX_IDLE:
            lookup = _Lookup(node)
            if not start_thread(lookup.run):
                began = time.monotonic()
                lookup.run()
                exchange.clock.now += time.monotonic() - began  # or the call would wait for many such lookups
            self._unused[node] = lookup
        return lambda: self._poll(lookup, exchange)

    def _poll(self, lookup: _Lookup, exchange: Exchange) -> list[Address] | None:
        exchange.check_time()
        if lookup.ended_at == math.inf:
            return None
        if self._unused.get(lookup.node) is lookup:
            self._unused.pop(lookup.node, None)
        if not lookup.addresses:
            raise OSError(f"cannot look up {lookup.node.host}: {lookup.failure}")
        first = next(self._rotations) % len(lookup.addresses)  # so that a new connection can avoid an unresponsive node
        in_turn = [*lookup.addresses[first:], *lookup.addresses[:first]]
        return sorted(in_turn, key=lambda address: self._failed_at.get(address, -math.inf))

    def trial(self, exchange: Exchange, address: Address, is_only: bool) -> Trial:
        """Begin to open a connection for an exchange. Call `answered` or `failed` at the end."""
        if is_only:
            return Trial(address, exchange, needs_ping=False)

        def should_leave(_: Exchange) -> bool:
            exchange.check_time()
            return False

        node, clock = exchange.node, exchange.clock
        end = clock.now + self._patience.get(node, PATIENCE)
        ping = Exchange(exchange.config, replace(node, path=""), "OPTIONS", "*", {}, {}, clock, end, should_leave)
        return Trial(address, ping, needs_ping=not node.secure)

    def answered(self, node: Node, trial: Trial) -> None:
        self._failed_at.pop(trial.address, None)
        self._patience[node] = min(PATIENCE + trial.exchange.clock.now - trial.exchange.start, MAX_PATIENCE)

    def failed(self, node: Node, trial: Trial, error: BaseException) -> None:
        """Make new connections try this address last. Raise the error if it comes from TLS."""
        self._failed_at[trial.address] = time.monotonic()
        if advice_for(error, in_handshake=True):  # an unresponsive address must not hide it
            raise error
        if trial.exchange.clock.now >= trial.exchange.end:  # all addresses may be far away
            self._patience[node] = min(2 * (trial.exchange.end - trial.exchange.start), MAX_PATIENCE)


def _literal(node: Node) -> Address | None:
    with contextlib.suppress(ValueError):
        family = socket.AF_INET if ipaddress.ip_address(node.host).version == 4 else socket.AF_INET6
        if "%" not in node.host:  # only a lookup knows the number of a zone
            return Address(family, (node.host, node.port))
    return None


def start_thread(work: Callable[[], None]) -> bool:
    """Start a thread that the process doesn't wait for, or under gevent a greenlet. Return whether that worked."""
    if sys.is_finalizing():
        return False
    try:
        _thread.start_new_thread(work, ())  # unlike Thread.start, it neither waits nor takes a lock
    except RuntimeError:
        return False
    return True
