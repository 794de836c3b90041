"""Parses the nodes' addresses and chooses among them."""

import ipaddress
import math
import random
import ssl
import time
from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field
from urllib.parse import quote, urlsplit

from .tls import Failures

# uWSGI forks without telling Python, so its workers would all draw the same numbers from the default generator.
chance = random.SystemRandom()


@dataclass(frozen=True)
class Node:
    url: str
    secure: bool
    host: str  # in ASCII
    port: int
    authority: str  # for the Host header
    path: str  # that a proxy needs before each route

    @classmethod
    def parse(cls, text: str) -> Node:
        try:
            url = urlsplit(text.strip())
            secure, host = url.scheme == "https", (url.hostname or "").encode("idna").decode()
            plain = "@" not in url.netloc and " " not in host and not (url.query or url.fragment)
            if url.scheme in ("http", "https") and host and plain:
                authority = (f"[{host}]" if ":" in host else host) + (f":{url.port}" if url.port else "")
                path = quote(url.path.rstrip("/"), safe="/%")
                port = url.port or (443 if secure else 80)
                return cls(f"{url.scheme}://{authority}{path}", secure, host, port, authority, path)
        except ValueError:
            pass
        raise ValueError('each endpoint must be a URL without a user or a query, such as "http://127.0.0.1:8101"')

    @property
    def private(self) -> bool:
        """Whether nobody on the network can read a token that is sent to it."""
        try:
            return self.secure or self.host == "localhost" or ipaddress.ip_address(self.host).is_loopback
        except ValueError:
            return False


@dataclass(frozen=True)
class Config:
    nodes: Sequence[Node]
    headers: Mapping[str, str] = field(repr=False)  # has the token
    tls: Callable[[], ssl.SSLContext]
    timeout: float
    failures: Failures
    routes: set[tuple[Node, str]] = field(default_factory=set)  # on which a node has answered
    empty_gateways: set[Node] = field(default_factory=set)  # such a route has got a plain 404 since the last answer
    warned_at: dict[str, float] = field(default_factory=dict)  # by policy, in time.monotonic


class Nodes:
    """Sends all requests to one node until it fails, and then moves on to the next. Threads need no lock."""

    def __init__(self, nodes: Sequence[Node]) -> None:
        self._order = chance.sample(nodes, len(nodes))  # spreads processes over the nodes
        self._failed_at = dict.fromkeys(nodes, -math.inf)  # a node that didn't answer is avoided until it does

    def pick(self) -> Node:
        """Return the first node that isn't avoided, or else the one that failed longest ago."""
        return min(self._order, key=self._failed_at.__getitem__)

    def avoided(self) -> list[Node]:
        return [node for node in self._order if self._failed_at[node] > -math.inf]

    def promote(self, node: Node) -> None:
        self._order = sorted(self._order, key=node.__ne__)

    def demote(self, node: Node) -> None:
        self._order = sorted(self._order, key=node.__eq__)

    def note(self, node: Node, answered: bool) -> None:
        self._failed_at[node] = -math.inf if answered else time.monotonic()
