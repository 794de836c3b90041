"""Requests and results. All times are in seconds."""

from collections.abc import Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from datetime import datetime
from typing import Any, NamedTuple

Key = str | int  # 42 is the same key as "42"
KeyField = str | Any  # accepts a Key, yet a program that reads the field as text still passes its type check


class Budget(NamedTuple):
    """A further policy and key that a request must fit. A plain pair works too."""

    policy: str
    key: KeyField


Also = Sequence[tuple[str, Key]] | None


@dataclass(slots=True)
class Take:
    """One take of a batch. The fields are the arguments of `Client.take`."""

    policy: str
    key: KeyField
    _: KW_ONLY
    cost: int = 1
    costs: Mapping[str, int] | None = None
    anonymous: bool = False
    request_id: str | None = None
    overdraw: bool = False
    also: Also = None
    priority: bool = False


@dataclass(slots=True)
class LimitState:
    """The state of one limit of a key. The fields mean the same as in `State`."""

    name: str
    limit: int
    remaining: int
    retry_after: float
    reset_after: float
    used: int | None = None


@dataclass(slots=True)
class State:
    """The state of a bucket. If the policy has several limits, it describes the tightest one."""

    limit: int
    remaining: int
    retry_after: float
    """The time until the take would be allowed; 0 if it is allowed now."""
    reset_after: float
    """The time until the bucket is full."""
    source: str
    """What decided, such as "store". With "open", the cluster was unavailable and the numbers are 0."""
    used: int | None = field(default=None, kw_only=True)
    """Only in a peek: the tokens used, which may exceed the limit."""
    credits: int | None = field(default=None, kw_only=True)
    """The key's balance, if a limit has credits. That limit's `remaining` includes them."""
    limits: Sequence[LimitState] = field(default=(), kw_only=True, compare=False)
    """Each limit, if the policy has several. A peek also lists a single one."""
    budgets: Sequence["State"] = field(default=(), kw_only=True)
    """Only with `also`: each budget, with the request's own first.

    The other fields then describe the one with the longest wait, or else the tightest one.
    """
    policy: str = field(default="", kw_only=True)
    """Only with `also`: this budget's policy. It may differ from the request's, which is what a refund needs."""
    key: str = field(default="", kw_only=True)
    """Only with `also`: this budget's key."""


@dataclass(slots=True)
class Decision(State):
    """The answer to a take. It is true if the take is allowed."""

    allowed: bool
    shadowed: bool = False
    """The take is allowed only because enforcement is shadow."""
    duplicate: bool = False
    """This repeats the first decision for the same request id."""
    headers: Mapping[str, str] = field(default_factory=dict)
    """The rate-limit headers for your response, if the take asked for them."""
    shadowed_by: str | None = None
    """The limit that would have denied the take, if only its enforcement is shadow. Such a take is charged."""
    receipt: str | None = None
    """Lets a refund undo exactly this take. A take has one with keep, credits or `max_wait`, or if it failed open."""
    _tightest: Mapping[str, Any] | None = field(default=None, kw_only=True, repr=False, compare=False)

    def __bool__(self) -> bool:
        return self.allowed


@dataclass(slots=True)
class Refund(State):
    """The state of a bucket after a refund."""

    refunded: int
    """The tokens given back. A bucket never exceeds its burst, so this can be less than the cost."""


@dataclass(slots=True)
class Settlement:
    """How a reservation has ended, in tokens. All are 0 if the cluster held nothing, as after failing open."""

    committed: int = 0
    """The final cost."""
    refunded: int = 0
    """The part of the estimate that was given back."""
    charged: int = 0
    """What was charged beyond the estimate."""
    duplicate: bool = False
    """The reservation had already ended in the same way."""
    receipt: str | None = field(default=None, compare=False)
    """Lets a refund undo the final cost. A commit has one if a policy has keep or credits."""


@dataclass(slots=True)
class Override:
    """A stored override. It has a key or a network, and a plan, limits or an action."""

    key: str | None
    network: str | None
    limits: list[dict[str, Any]]
    action: str | None
    expires_in: float | None
    reason: str | None
    revision: int
    """The policy's revision after the change."""
    plan: str | None = None
    starts_on: int | None = None
    then: "Override | None" = field(default=None, compare=False)
    """What the key returns to after this temporary override."""
    replaced: Sequence["Override"] = field(default=(), compare=False)
    """Only in the result of a write: what it has ended for good, such as a trial, a deny or the key's own limits."""
    until: datetime | None = None
    """When it ends, if it was written with `until`."""
    dropped: Sequence[str] = field(default=(), compare=False)
    """Only in the result of a write: the billed limits that the key has lost, or whose overage it has lost."""


@dataclass(slots=True)
class Event:
    """Something that happened in the cluster. `type` decides which other fields it has, as in the HTTP API."""

    type: str
    """Such as "warning" or "policy". After "gap" and "slow", events may be missing or repeated."""
    _: KW_ONLY
    at: datetime | None = None
    policy: str | None = None
    key: str | None = None
    limit_name: str | None = None
    threshold: str | None = None
    used: int | None = None
    limit: int | None = None
    unit: str | None = None
    change: str | None = None
    override: str | None = None
    network: str | None = None
    revision: int | None = None
    node: str | None = None
    shard: int | None = None
    term: int | None = None


@dataclass(slots=True)
class Usage:
    """What one key has used of one limit in one window. Only a fixed_window limit has a window."""

    key: str
    limit_name: str
    used: int
    limit: int
    window_start: datetime | None
    window_end: datetime | None
    overflow: bool
    """The row has the tokens of keys that had no bucket of their own."""
    unconfirmed: int = 0
    """Leased tokens that nobody has reported, such as those of a killed process. They are not in `used`."""
    from_credits: int = 0
    """The part of `used` that credits have paid for."""
    included: int = 0
    """The part that the limit has covered. With keep or credits, the four parts add up to `used`."""
    owed: int = 0
    """The part that is a debt. Later credits or allowances will pay it."""
    overage: int = 0
    """The part that nothing has covered, and that rlstore won't collect. Bill this."""


@dataclass(slots=True)
class UsageList:
    """The answer to `Client.usage`."""

    usage: list[Usage]
    total: int
    """How many rows match, including those beyond the limit."""
    incomplete: tuple[str, ...] = ()
    """Why rows may be missing or too low. A shard was left out of a key's listing, or they are no longer kept."""
    ended_by: datetime | None = None
    """With `ended_after` or `ended_by`: up to when the rows have ended."""
