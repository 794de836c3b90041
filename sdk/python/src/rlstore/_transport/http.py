"""One HTTP request and its response, without I/O."""

import json
import logging
import ssl
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from urllib.parse import unquote

import h11

from .._clock import Clock
from .._core import Problem
from .._wire import Json
from .nodes import Config, Node
from .tls import advice_for

MAX_BODY = 4 << 20  # bytes; a node rejects more, and may close the connection before it can be heard
MAX_IDLE = 30.0  # seconds; then a node or a NAT may have dropped the connection
GATEWAY_ERRORS = (502, 503, 504)
WARN_EVERY = 60.0  # seconds between the warnings about a policy's edits

log = logging.getLogger("rlstore")


@dataclass(slots=True, eq=False)
class Exchange:
    """A transport writes what `encode` returns, and passes what it reads to `receive` until `done`."""

    config: Config
    node: Node
    method: str
    path: str
    body: Json
    headers: dict[str, str]
    clock: Clock
    end: float  # on that clock
    should_leave: Callable[[Exchange], bool] | None = None  # whether another node would do better
    repeatable: bool = True  # otherwise, it waits for its node once it is sent
    tries: int = 0  # earlier attempts of its calls

    start: float = field(init=False)  # on the clock
    began: float = field(init=False)  # in time.monotonic
    sent: bool = False  # the node may have got the request
    status: int = 0
    done: bool = False
    content: bytearray = field(default_factory=bytearray)  # of the answer; the reader of a stream empties it

    def __post_init__(self) -> None:
        self.start, self.began = self.clock.now, time.monotonic()

    def encode(self, http: h11.Connection) -> bytes:
        body = json.dumps(self.body, separators=(",", ":"), ensure_ascii=False).encode() if self.body else b""
        if len(body) > MAX_BODY:
            raise Problem("payload-too-large", "the request is larger than 4 MiB", retryable=False, unknown=False)
        headers = {"Host": self.node.authority, **self.config.headers, **self.headers, "Content-Length": str(len(body))}
        head = h11.Request(method=self.method, target=self.node.path + self.path, headers=list(headers.items()))
        self.sent = True
        return http.send(head) + http.send(h11.Data(body)) + http.send(h11.EndOfMessage())

    def receive(self, http: h11.Connection, data: bytes) -> None:
        """Take bytes from the connection; none at its end."""
        if not data and not self.status:
            raise ConnectionResetError("it closed the connection")
        http.receive_data(data)
        while not self.done and (event := http.next_event()) is not h11.NEED_DATA:
            if isinstance(event, h11.Response):
                self.status = event.status_code
                self.config.failures.clear(self.node.url)
                if self.path.startswith("/v1/policies/"):
                    self._log_warnings(event)
            elif isinstance(event, h11.Data):
                self.content += event.data
            self.done = isinstance(event, h11.EndOfMessage)

    def _log_warnings(self, response: h11.Response) -> None:
        warnings = [value for name, value in response.headers if name == b"x-rlstore-warning"]
        policy, now = unquote(self.path.split("/")[3]), time.monotonic()
        if warnings and now - self.config.warned_at.get(policy, -WARN_EVERY) >= WARN_EVERY:
            self.config.warned_at[policy] = now
            text = b". ".join(warnings).decode("ascii", "replace")
            log.warning("the edit of policy %r was applied, but may not do what you expect: %s", policy, text)

    def check_time(self) -> None:
        self.clock.advance()
        if self.clock.now >= self.end:
            raise TimeoutError("timed out")
        if self.should_leave and self.should_leave(self) and (self.repeatable or not self.sent):
            raise TimeoutError("another node answers sooner")

    def unanswered(self, error: BaseException) -> Problem:
        """A TLS error counts as no response, too. Only the errors of all nodes show whether it is more than that."""
        is_fallback = self.config.failures.is_fallback(self.node.url, error)
        advice = None if is_fallback else advice_for(error, in_handshake=not self.sent)
        tls_detail = advice and f"no TLS connection to {self.node.url}: {error}; {advice}"
        self.config.failures.add(self.node.url, error, tls_detail)
        if tls_detail:
            return Problem("unavailable", tls_detail, retryable=True, unknown=False)
        return Problem("unavailable", f"{self.node.url} did not answer: {error!r}", retryable=True, unknown=self.sent)

    def answer(self) -> Json | Problem:
        """Return the JSON of a complete answer, or what went wrong."""
        try:
            doc = {} if self.status == 204 else json.loads(self.content)
            answer = dict(doc) if 200 <= self.status < 300 else Problem.parse(doc)
        except ValueError, LookupError, AttributeError, TypeError:
            return self.foreign()
        self.note_node()
        return answer

    def note_node(self) -> None:
        """Remember that a node has answered, so the URL is right."""
        self.config.routes.add(self._route())
        self.config.empty_gateways.discard(self.node)

    def _route(self) -> tuple[Node, str]:
        """Only the segment after /v1/ counts. The rest may contain any number of names."""
        return self.node, self.path.removeprefix("/v1/").partition("?")[0].partition("/")[0]

    def is_gateway_error(self) -> bool:
        return self.status in GATEWAY_ERRORS or (self.status == 404 and self.node in self.config.empty_gateways)

    def foreign(self) -> Problem:
        if self.status == 404 and self._route() in self.config.routes:
            self.config.empty_gateways.add(self.node)
        gateway = self.is_gateway_error()
        return Problem(
            "unavailable" if gateway else "bad-response",
            f"the answer from {self.node.url} has status {self.status} and is not from rlstore; "
            "check the endpoint and its scheme",
            retryable=gateway,
            unknown=not 300 <= self.status < 500,
        )


# What a transport may get from its connection or from an Exchange.
FAILURES = (OSError, h11.ProtocolError)


def refuse_http2(tls: ssl.SSLSocket | ssl.SSLObject | None) -> None:
    """Another library may have added h2 to a shared context. That can't be copied, so change it for the retry."""
    if tls and tls.selected_alpn_protocol() == "h2":
        tls.context.set_alpn_protocols(["http/1.1"])
        raise ConnectionError("it chose HTTP/2, which the SSLContext offered")


def reuse(http: h11.Connection) -> bool:
    """Prepare a connection for its next request, if it can have one."""
    if reusable := http.our_state is h11.DONE and http.their_state is h11.DONE and not http.trailing_data[0]:
        http.start_next_cycle()
    return reusable
