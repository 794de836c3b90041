"""The settings and components that both clients share."""

import os
import ssl
import weakref
from abc import ABC, abstractmethod
from collections.abc import Callable, Sequence
from typing import Any, Literal

from . import _wire
from ._calls import DISPOSABLE, DISPOSABLE_TIMEOUT, Calls
from ._core import Call, Flow, abandon
from ._outage.outage import Outage
from ._outage.rules import Rules
from ._transport.batching import Core
from ._transport.nodes import Config, Node
from ._transport.tls import Failures

MAX_TIMEOUT = 240.0  # seconds; a shard forgets a request id after five minutes, and would charge a retry again


class BaseClient[C: Core](ABC):
    def __init__(
        self,
        endpoints: str | Sequence[str],
        *,
        token: str | None = None,
        ca: str | os.PathLike[str] | ssl.SSLContext | None = None,
        timeout: float = 5.0,
        on_unavailable: Literal["closed", "open", "policy"] = "policy",
        plain_token: bool = False,
    ) -> None:
        """Create a client. It connects on its first call.

        Args:
            endpoints: The URLs of the nodes, as a list or a comma-separated string.
            token: An access token with the `take` role.
            ca: The path of the cluster's CA certificate, or a TLS context. By default, the system's CAs are trusted.
            timeout: The time limit for a call in seconds, including its retries.
            on_unavailable: What happens when the cluster is unavailable. With "policy", a take that no node responds to
                is allowed if each of its budgets was last seen as off, exempt or `on_unavailable: open`, unless its key
                was last seen as banned. With "closed", takes, reservations and permits raise an error. With "open",
                they are allowed, although a call with `also` needs a node or an edge to confirm that its policies are
                all open.
            plain_token: Allow sending the token to other machines without TLS.
        """
        nodes = [Node.parse(url) for url in (endpoints.split(",") if isinstance(endpoints, str) else endpoints)]
        if not nodes:
            raise ValueError('endpoints is empty; pass the URLs of the nodes, such as ["http://127.0.0.1:8101"]')
        if not _wire.is_number(timeout) or not 0 < timeout <= MAX_TIMEOUT:
            raise ValueError(f"timeout is {timeout!r}; it must be a number above 0 and at most {MAX_TIMEOUT:g} seconds")
        if on_unavailable not in ("closed", "open", "policy"):
            raise ValueError(f'on_unavailable is {on_unavailable!r}; it must be "closed", "open" or "policy"')
        headers = {"Content-Type": "application/json", "User-Agent": "rlstore-python"}
        if token := (token or "").removeprefix("\ufeff").strip():  # a token file may have a byte order mark
            if not (token.isascii() and token.isprintable()):
                raise ValueError("token must be one line of ASCII")
            if not plain_token and not all(node.private for node in nodes):
                raise ValueError("the token would be sent unencrypted; use https, or set plain_token")
            headers["Authorization"] = f"Bearer {token}"
        self._config = Config(nodes, headers, _tls(ca), timeout, Failures({node.url for node in nodes}))
        me = weakref.ref(self)  # the probes must end with a client that nobody closes, too
        self._outage = Outage(nodes, lambda: (client := me()) is not None and not client._closed)
        self._calls = Calls(Rules(on_unavailable, self._outage), timeout)
        self._transports: dict[object, C] = {}  # by process or event loop

    @property
    def _closed(self) -> bool:
        return self._calls.is_closed

    @abstractmethod
    def _spawn(self, flow: Flow) -> object:
        """Run a flow in the background. `close` waits for it."""

    @abstractmethod
    def _transport(self) -> C: ...

    def _defer(self, work: Callable[[], None]) -> Callable[[], None]:
        return self._transport().defer(work)

    def _abandon(self, *calls: Call[Any]) -> None:
        if sent := [call for call in calls if call.undo and call.was_sent]:
            self._spawn(abandon(sent))

    def _reopen(self) -> None:
        if self._closed:
            self._transports, self._calls.is_closed = {}, False

    def _submit(self, *calls: Call[Any]) -> None:
        for call in calls:
            if call.batch_queue is None and not call.follow_up:
                self._calls.check_open()
            disposable = call.body.get("request_id", "").startswith(DISPOSABLE)
            call.id_lifetime = DISPOSABLE_TIMEOUT if disposable else MAX_TIMEOUT


def _tls(ca: str | os.PathLike[str] | ssl.SSLContext | None) -> Callable[[], ssl.SSLContext]:
    """Each process makes its own context, because gevent can't use one from before its patches."""
    if isinstance(ca, ssl.SSLContext):
        return lambda: ca
    if not ca:
        return lambda: ssl.create_default_context()
    with open(ca, errors="ignore") as file:
        pem = file.read().encode("ascii", "ignore").decode()  # comments may have other characters
    ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT).load_verify_locations(cadata=pem)  # fails now, and not in a call
    return lambda: ssl.create_default_context(cadata=pem)
