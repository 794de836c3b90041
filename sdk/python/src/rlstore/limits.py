"""A storage for the `limits` library and Flask-Limiter. Importing this module registers the scheme rlstore://.

The limit comes from the rlstore policy. A string such as "100/minute" only picks the bucket and the policy.
"""

import time
from collections.abc import Mapping
from typing import Any
from urllib.parse import unquote

from limits import parse
from limits.errors import ConfigurationError
from limits.storage import Storage

from . import _wire
from ._client import Client
from ._engine import Call
from ._errors import RlstoreError
from ._keys import hashed
from ._types import State

__all__ = ["RlstoreStorage"]


class RlstoreStorage(Storage):
    """The storage for rlstore://HOST:PORT,HOST:PORT/POLICY, or rlstore+https://… with TLS.

    `limits` allows a hit if a counter is at most the number in its own limit. So this storage reports that
    number minus the tokens that the policy has left, and one more than that number after a denial.

    Args:
        policies: The policy for each limit, such as {"5/minute": "login"}. Other limits use the URI's policy.
        options: The arguments of `rlstore.Client`, such as `token`.
    """

    STORAGE_SCHEME = ["rlstore", "rlstore+https"]  # noqa: RUF012 (the base class declares it)

    def __init__(
        self, uri: str, wrap_exceptions: bool = False, policies: Mapping[str, str] | None = None, **options: Any
    ) -> None:
        super().__init__(uri, wrap_exceptions=wrap_exceptions)
        scheme, _, rest = uri.partition("://")
        hosts, _, path = rest.partition("/")
        self._policy = unquote(path.strip("/"))
        if not self._policy or "?" in rest:
            raise ConfigurationError("the URI needs a policy and no query, such as rlstore://127.0.0.1:8101/api")
        self._policies = {_rate(parse(limit).key_for()): policy for limit, policy in (policies or {}).items()}
        protocol = "https" if scheme == "rlstore+https" else "http"
        self.client = Client([f"{protocol}://{host}" for host in hosts.split(",")], **options)

    @property
    def base_exceptions(self) -> type[Exception]:
        return RlstoreError

    def incr(self, key: str, expiry: int, amount: int = 1) -> int:
        if amount == 0:
            return self.get(key)
        try:
            decision = self.client.take(*self._bucket(key), cost=amount)
        except RlstoreError as error:
            if error.code != "cost-exceeds-burst":
                raise
            return _number(key) + 1
        return _number(key) - decision.remaining if decision.allowed else _number(key) + 1

    def get(self, key: str) -> int:
        state = self._peek(key)
        return 0 if state.limit == 0 else _number(key) - state.remaining  # without a bucket, nothing is used

    def get_expiry(self, key: str) -> float:
        state = self._peek(key)
        return time.time() + (state.retry_after or state.reset_after)  # Flask-Limiter makes this Retry-After

    def check(self) -> bool:
        try:
            self.client.peek(self._policy, "check")
        except RlstoreError:
            return False
        return True

    def clear(self, key: str) -> None:
        """Fill a bucket. This needs a token with the role write."""
        self.client._start(Call("/v1/reset", _wire.bucket(*self._bucket(key), False), lambda _: None)).result()

    def reset(self) -> int | None:
        raise NotImplementedError("rlstore cannot reset all keys at once; clear them one by one")

    def _bucket(self, key: str) -> tuple[str, str]:
        # Keys may come from end users, who must not be able to make a hit fail.
        valid = key.isprintable() and len(key.encode()) <= _wire.MAX_KEY
        return self._policies.get(_rate(key), self._policy), key if valid else hashed(key)

    def _peek(self, key: str) -> State:
        body = _wire.bucket(*self._bucket(key), False)
        return self.client._start(
            Call("/v1/peek", body, _wire.state, self.client._if_open(_wire.open_decision))
        ).result()


def _rate(key: str) -> tuple[str, ...]:
    """Return the limit at the end of a key: "LIMITER/alice/100/1/minute" has 100 per 1 minute."""
    return tuple(key.split("/")[-3:])


def _number(key: str) -> int:
    return int(_rate(key)[0])
