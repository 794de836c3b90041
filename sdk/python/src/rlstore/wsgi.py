"""Middleware for WSGI applications, such as Flask and Django."""

from collections.abc import Callable, Iterable
from typing import Any

from ._client import Client
from ._errors import RlstoreError
from ._middleware import Middleware, Refusal

__all__ = ["RateLimitMiddleware", "header"]

Environ = dict[str, Any]
StartResponse = Callable[..., Any]
App = Callable[[Environ, StartResponse], Iterable[bytes]]


def header(environ: Environ, name: str) -> bytes | None:
    """Return the value of a request header as it was sent, or None. The server joins repeated headers."""
    value: str | None = environ.get("HTTP_" + name.upper().replace("-", "_"))
    return None if value is None else value.encode("latin-1").strip()


class RateLimitMiddleware(Middleware[App, Client, Environ]):
    """Charges each request, and adds the rate-limit headers to the response. The client's address is REMOTE_ADDR."""

    def __call__(self, environ: Environ, start_response: StartResponse) -> Iterable[bytes]:
        try:
            headers = self._charge(environ)
        except Refusal as refusal:
            start_response(f"{refusal.status.value} {refusal.status.phrase}", list(refusal.headers.items()))
            return [] if environ["REQUEST_METHOD"] == "HEAD" else [refusal.body]

        def start_with_headers(status: str, own: list[tuple[str, str]], exc_info: Any = None) -> Any:
            return start_response(status, [*own, *headers.items()], exc_info)

        return self._app(environ, start_with_headers)

    def _charge(self, environ: Environ) -> dict[str, str]:
        take = self._take_for(environ, environ.get("REMOTE_ADDR"))
        if take is None:
            return {}
        try:
            decision = self._client.take(
                take.policy,
                take.key,
                cost=take.cost,
                anonymous=take.anonymous,
                also=take.also,
                priority=take.priority,
                headers=True,
            )
        except RlstoreError as error:
            raise self._refusal_for(error) from error
        return self._admit(decision)
