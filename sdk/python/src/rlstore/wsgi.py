"""Middleware for WSGI applications, such as Flask and Django."""

import functools
import inspect
import socket
import sys
from collections.abc import Callable, Iterable, Iterator
from http.client import responses
from typing import Any

from ._charge import Charge
from ._client import Client
from ._errors import DeniedError, NotAppliedError, RlstoreError
from ._middleware import (
    CHAIN,
    PERMIT_TTL,
    Chain,
    Middleware,
    Refusal,
    caller_left,
    checked_response,
    log,
    quota_exceeded,
)
from ._scopes import Permit
from ._types import Decision

__all__ = ["RateLimitMiddleware", "header"]

Environ = dict[str, Any]
StartResponse = Callable[..., Any]
App = Callable[[Environ, StartResponse], Iterable[bytes]]

TAIL = 16 << 10  # bytes at the end of a response that wait until its permits are released


def header(environ: Environ, name: str) -> bytes | None:
    """Return the value of a request header as it was sent, or None. The server joins repeated headers."""
    value: str | None = environ.get("HTTP_" + name.upper().replace("-", "_"))
    return None if value is None else value.encode("latin-1").strip()


class RateLimitMiddleware(Middleware[App, Client, Environ]):
    """Charges each request, and adds the rate-limit headers to the response. The client's address is REMOTE_ADDR."""

    def __call__(self, environ: Environ, start_response: StartResponse) -> Iterable[bytes]:
        chain: _Chain | None = environ.get(CHAIN)
        if chain and chain.is_for(environ.get("REQUEST_METHOD"), environ.get("PATH_INFO", "")):
            return self._limited(environ, start_response)
        return _Chain(environ, start_response).serve(self._limited)

    def _limited(self, environ: Environ, start_response: StartResponse) -> Iterable[bytes]:
        refusal = self._admit(environ)
        return (self._app if refusal is None else refusal)(environ, start_response)

    def _admit(self, environ: Environ) -> App | None:
        """Return what answers instead of the application, if anything."""
        chain: _Chain = environ[CHAIN]
        try:
            cost = _plain(self._cost(environ)) if self._cost else 1
            if cost == 0:
                return None
            values = {name: _plain(function(environ)) for name, function in self._functions.items()}
            charge = self._charge_for(environ.get("REMOTE_ADDR"), cost, values)
            decision, permit = self._decide(charge)
            chain.add(self._link(charge, decision, permit, environ))
            if _has_left(environ):
                raise caller_left()
            if decision.allowed:
                return None
            chain.give_back()
            if self._on_denied is None:
                raise quota_exceeded()
            response: App = checked_response(_plain(self._on_denied(decision, environ)))
            return response
        except Exception as error:
            chain.give_back()
            is_moot = isinstance(error, RlstoreError) and _has_left(environ)
            return functools.partial(_refuse, caller_left() if is_moot else self._refusal_for(error))
        except BaseException:  # such as gevent.Timeout
            chain.abandon()
            raise

    def _decide(self, charge: Charge) -> tuple[Decision, Permit | None]:
        if self._permit:
            permit = Permit(self._client, charge.take, PERMIT_TTL, headers=True)
            try:
                return permit.__enter__().decision, permit
            except DeniedError as denied:
                return denied.decision, None
            except NotAppliedError as error:
                if not self._takes_instead(error):
                    raise
        return self._client._call(self._client._take_call(charge.take, headers=True, charge=charge)), None


class _Chain(Chain[Client]):
    """It is also the response's body, if a refund or a permit depends on that."""

    def __init__(self, environ: Environ, start_response: StartResponse) -> None:
        super().__init__(environ.get("REQUEST_METHOD"), environ.get("PATH_INFO", ""))
        self._environ, self._start_response = environ, start_response
        self._status = 0
        self._body: Iterable[bytes] = ()

    def serve(self, app: App) -> Iterable[bytes]:
        self._environ[CHAIN] = self
        try:
            self._body = app(self._environ, self._start)
        except BaseException as error:
            try:
                if isinstance(error, Exception):
                    self._count(500)
            finally:
                self.close()
            raise
        if self._status and not any(link.permit or link.refund_if for link in self.links):
            return self._body  # so the server can still see its length, or that it is a file
        return self

    def _start(self, status: str, own: list[tuple[str, str]], exc_info: Any = None) -> Callable[[bytes], Any]:
        self._environ.pop(CHAIN, None)
        self._status, named = int(status[:3]), {name.lower(): value for name, value in own}
        ours = self.start_response(self._status, named)
        write = self._start_response(status, [*own, *ours], exc_info)

        def count_and_write(data: bytes) -> Any:
            self._count(self._status)
            return write(data)

        return count_and_write

    def __iter__(self) -> Iterator[bytes]:
        """The status is final only with the first part of the body, because an error can still replace it."""
        tail = b""
        try:
            for part in self._body:
                if self._status:
                    self._count(self._status)
                self.unsent -= len(part)
                if self.unsent > 0 or not self.holders():
                    yield part
                    continue
                rest = tail + part
                tail = rest[-TAIL:]
                if len(rest) > TAIL:
                    yield rest[:-TAIL]
        except Exception:
            self._count(500)
            raise
        self._count(self._status or 500)
        self._release()
        if tail:
            yield tail

    def close(self) -> None:
        self._environ.pop(CHAIN, None)
        try:
            getattr(self._body, "close", lambda: None)()
        finally:
            self._release()

    def _count(self, status: int) -> None:
        """Make the refunds that the response's status earns."""
        for link, refund_if in self.pop_conditions():
            try:
                is_earned = _plain(refund_if(status))
            except Exception:
                log.exception("refund_if failed, so a take of policy %r stays charged", link.charge.take.policy)
                continue
            if is_earned and not _has_left(self._environ):
                link.client._follow(link.refund())

    def _release(self) -> None:
        for link in self.holders():
            link.client._follow(link.release())

    def give_back(self) -> None:
        while self.links:  # one at a time, so that `close` finds the others if this is interrupted
            link = self.links.pop()
            link.client._follow(link.give_back())


def _has_left(environ: Environ) -> bool:
    """WSGI doesn't tell whether the caller has hung up, but gunicorn, uWSGI and Werkzeug's server let one look."""
    if "uwsgi.version" in environ and (uwsgi := sys.modules.get("uwsgi")):
        with socket.fromfd(uwsgi.connection_fd(), socket.AF_INET, socket.SOCK_STREAM) as copy:
            copy.settimeout(0)  # that also applies to the original, which uWSGI needs to be non-blocking
            return _is_closed(copy)
    connection: socket.socket | None = environ.get("gunicorn.socket") or environ.get("werkzeug.socket")
    return connection is not None and _is_closed(connection)


def _is_closed(connection: socket.socket) -> bool:
    timeout = connection.gettimeout()
    connection.settimeout(0)
    try:
        return not connection.recv(1, socket.MSG_PEEK)
    except (OSError, ValueError) as error:  # there is nothing to read, or TLS allows no look
        return isinstance(error, ConnectionError)
    finally:
        connection.settimeout(timeout)


def _plain(value: Any) -> Any:
    if inspect.iscoroutine(value):
        value.close()
        raise TypeError(f"{value.__qualname__} is async, but WSGI can't await it; use a plain function")
    return value


def _refuse(refusal: Refusal, environ: Environ, start_response: StartResponse) -> Iterable[bytes]:
    phrase = responses.get(refusal.status, "Client Closed Request")
    start_response(f"{refusal.status} {phrase}", list(refusal.headers.items()))
    return [] if environ["REQUEST_METHOD"] == "HEAD" else [refusal.body]
