"""Verifies usage warnings, which are delivered in the Standard Webhooks format."""

import base64
import hmac
import json
import re
import time
from collections.abc import Iterable
from dataclasses import dataclass
from datetime import datetime
from typing import Protocol

from ._wire import parse_time

TOLERANCE = 300  # seconds; a recorded request can't be replayed later than this


class WebhookError(Exception):
    """Raised by `verify_webhook` for a request that is not a valid webhook from rlstore. Respond with status 400."""


class Headers(Protocol):
    def items(self) -> Iterable[tuple[str, str]]: ...


@dataclass(slots=True)
class LimitWarning:
    """A notification that a key's usage has reached one of its limit's `warn_at` thresholds."""

    id: str
    """Use this to deduplicate: a warning may be delivered more than once, always with the same id."""
    at: datetime
    """When the key reached the threshold."""
    policy: str
    key: str
    """Empty if the limit belongs to a pool."""
    limit_name: str
    threshold: str
    """The threshold that was reached, such as "80%"."""
    used: int
    limit: int
    unit: str | None


def verify_webhook(secret: str, headers: Headers, body: bytes | str) -> LimitWarning:
    """Verify a webhook's signature and return the warning that it carries. Call it first in your webhook handler.

    Args:
        secret: The content of the nodes' secret file.
        headers: A dict, or `request.headers` in Flask, Django or Starlette.
        body: The raw body, exactly as it was sent.

    Raises:
        WebhookError: The request is not a warning that was signed with that secret in the last five minutes.
    """
    keys = [_key(line) for line in str(secret).removeprefix("\ufeff").split() or [""]]
    if not isinstance(body, bytes | bytearray | str):
        raise TypeError("the body must be the raw bytes or text, not parsed JSON")
    id, sent_at, signatures = (_header(headers, f"webhook-{name}") for name in ("id", "timestamp", "signature"))
    content = _bytes(f"{id}.{sent_at}.") + _bytes(body)
    right = [b"v1," + base64.b64encode(hmac.digest(key, content, "sha256")) for key in keys]
    if not any(hmac.compare_digest(a, b) for a in right for b in _bytes(signatures).split()):
        raise WebhookError("the signature is wrong; check the secret, and pass the raw body")
    if not sent_at.isdecimal() or abs(time.time() - float(sent_at)) > TOLERANCE:
        raise WebhookError("the timestamp is more than five minutes from now; check the clocks")
    try:
        doc = json.loads(body)
        if doc["type"] == "limit.warning" and (at := parse_time(doc["timestamp"])):
            data = {name: doc["data"][name] for name in ("policy", "key", "limit_name", "threshold", "used", "limit")}
            return LimitWarning(id, at, **data, unit=doc["data"].get("unit"))
    except ValueError, LookupError, TypeError:
        pass
    raise WebhookError("the body is not a warning from rlstore")


def _key(line: str) -> bytes:
    if not (match := re.fullmatch(r"whsec_([A-Za-z0-9+/]+)=*", line)) or len(match[1]) % 4 == 1:
        raise ValueError("the webhook secret must be whsec_ followed by base64")
    return base64.b64decode(match[1] + "=" * (-len(match[1]) % 4))


def _header(headers: Headers, name: str) -> str:
    for each, value in headers.items():
        if value and each.lower() == name:
            return value
    raise WebhookError(f"the request has no {name} header")


def _bytes(value: bytes | str) -> bytes:
    return value.encode(errors="surrogatepass") if isinstance(value, str) else value
