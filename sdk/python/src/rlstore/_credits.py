"""The result types for prepaid credits, and the credit calls that both clients make."""

from dataclasses import dataclass
from datetime import datetime
from typing import Any
from urllib.parse import urlencode

from . import _wire
from ._core import Call
from ._types import Key

MAX_ID, MAX_REASON = 255, 256  # bytes


@dataclass(slots=True)
class Grant:
    """One addition to a key's credits. `amount` is the sum of `remaining`, `spent`, `expired` and `voided`."""

    key: str
    id: str
    amount: int
    remaining: int
    spent: int
    """The credits spent, including those held by open reservations."""
    expired: int
    voided: int
    expires_at: datetime | None
    reason: str


@dataclass(slots=True)
class CreditChange(Grant):
    """A grant after it was added or voided."""

    balance: int
    """The key's balance across all of its grants."""
    duplicate: bool
    """Whether an earlier call, or an earlier attempt of this call, had already made this change."""


@dataclass(slots=True)
class CreditList:
    """The credits of one key, or the totals over all keys."""

    balance: int
    debt: int
    """Tokens that were served beyond the allowance and the credits."""
    grants: list[Grant]
    """The grants, sorted by key and then oldest first."""


def add_call(
    policy: str, key: Key, amount: int, id: str, expires_at: _wire.Moment | None, reason: str | None
) -> Call[CreditChange]:
    body = _name(policy, key, id) | {"amount": _wire.tokens(amount, 1, "amount")}
    if expires_at is not None:
        body["expires_at"] = _wire.moment("expires_at", expires_at)
    if reason:
        body["reason"] = _wire.string("reason", reason, MAX_REASON)
    return Call("/v1/credits", body, _change)


def void_call(policy: str, key: Key, id: str) -> Call[CreditChange]:
    return Call("/v1/credits/void", _name(policy, key, id), _change)


def list_call(policy: str, key: Key) -> Call[CreditList]:
    return Call(f"/v1/credits?{urlencode(_wire.bucket(policy, key))}", {}, _list, method="GET")


def list_all_call(policy: str) -> Call[CreditList]:
    query = urlencode({"policy": _wire.string("policy", policy)})
    return Call(f"/v1/credits?{query}", {}, _list, method="GET", slow=True)


def _name(policy: str, key: Key, id: str) -> _wire.Json:
    return _wire.bucket(policy, key) | {"id": _wire.string("id", id, MAX_ID)}


def _fields(r: _wire.Json) -> dict[str, Any]:
    names = "key", "id", "amount", "remaining", "spent", "expired", "voided", "reason"
    return {name: r[name] for name in names} | {"expires_at": _wire.parse_time(r["expires_at"])}


def _change(r: _wire.Json) -> CreditChange:
    return CreditChange(**_fields(r), balance=r["balance"], duplicate=r["duplicate"])


def _list(r: _wire.Json) -> CreditList:
    return CreditList(r["balance"], r.get("debt", 0), [Grant(**_fields(grant)) for grant in r["grants"]])
