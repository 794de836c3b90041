"""Distinguishes a TLS misconfiguration from an outage, without I/O.

No lock is needed, because a race costs at most one attempt.
"""

import math
import ssl
import time
from collections.abc import Collection

MEMORY = 10.0  # seconds; outlasts an attempt at a frozen node, which may share its address with the others
ATTEMPTS_AT_ONE_ADDRESS = 6  # it may be a load balancer with one bad node


def is_plain_text(error: BaseException) -> bool:
    """It reads the message, because `reason` is None if Python has no name for a newer OpenSSL's error code."""
    signs = ("wrong version number", "record layer failure")
    return isinstance(error, ssl.SSLError) and any(sign in str(error) for sign in signs)


def advice_for(error: BaseException, in_handshake: bool) -> str | None:
    """Return what to do about a TLS error, or None for any other, such as a connection that was cut."""
    if isinstance(error, ssl.SSLCertVerificationError):
        return "add this host to the node's certificate" if "mismatch" in str(error) else "pass the cluster's CA as ca"
    reason = (isinstance(error, ssl.SSLError) and getattr(error, "reason", None)) or ""
    if in_handshake and is_plain_text(error):
        return "it speaks http, so correct the endpoint"
    # In TLS 1.3, this alert comes only after the handshake. TLS 1.2 has none for a missing certificate.
    if "ALERT" in reason and any(word in reason for word in ("CERTIFICATE", "UNKNOWN_CA", "HANDSHAKE_FAILURE")):
        return "it seems to require a client certificate, so use a node's HTTP port"
    return None


class Failures:
    """What the connections to each URL have met since its last answer."""

    def __init__(self, urls: Collection[str]) -> None:
        self._tls = dict.fromkeys(urls, ("", -math.inf))  # the latest error, and its time.monotonic
        self._is_closed = dict.fromkeys(urls, False)
        self._has_answered: set[str] = set()  # at any time
        self.enough_attempts = len(urls) if len(urls) > 1 else ATTEMPTS_AT_ONE_ADDRESS  # to find a node that works

    def add(self, url: str, error: BaseException, tls_detail: str | None) -> None:
        self._is_closed[url] = isinstance(error, ConnectionRefusedError)
        if tls_detail:
            self._tls[url] = tls_detail, time.monotonic()

    def clear(self, url: str) -> None:
        self._tls[url], self._is_closed[url] = ("", -math.inf), False
        self._has_answered.add(url)

    def is_fallback(self, url: str, error: BaseException) -> bool:
        """Plain text from a URL that has worked over TLS is a load balancer's error page, not a wrong scheme."""
        return url in self._has_answered and is_plain_text(error)

    def tls_mistake(self) -> str | None:
        """Describe a TLS error if more nodes have one than are unresponsive, or as many as are closed."""
        errors = {url: detail for url, (detail, at) in self._tls.items() if time.monotonic() - at < MEMORY}
        others = self._tls.keys() - errors.keys()
        wins_tie = len(errors) == len(others) and all(self._is_closed[url] for url in others)
        return next(iter(errors.values())) if len(errors) > len(others) or wins_tie else None
