"""Request and result types. All durations are in seconds."""

from collections.abc import Mapping, Sequence
from dataclasses import KW_ONLY, dataclass, field
from datetime import datetime
from typing import Any, NamedTuple

Key = str | int  # 42 is the same key as "42"
KeyField = str | Any  # accepts a Key, yet a program that reads the field as text still passes its type check


class Budget(NamedTuple):
    """An additional policy and key to check and charge. A plain (policy, key) tuple works too."""

    policy: str
    key: KeyField


Also = Sequence[tuple[str, Key]] | None


@dataclass(slots=True)
class Take:
    """One take in a batch. The fields correspond to the arguments of `Client.take`."""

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
    """Where the decision came from, such as "store". With "open", the cluster was unavailable and the numbers are 0."""
    used: int | None = field(default=None, kw_only=True)
    """The tokens used, which may exceed the limit. Only set by `peek`."""
    credits: int | None = field(default=None, kw_only=True)
    """The key's credit balance, if one of its limits uses credits. That limit's `remaining` includes the balance."""
    limits: Sequence[LimitState] = field(default=(), kw_only=True, compare=False)
    """The state of each limit, if the policy has several. `peek` fills this in even for a single limit."""
    budgets: Sequence[State] = field(default=(), kw_only=True)
    """The state of each budget, starting with the request's own. Only set with `also`.

    The other fields then describe the budget with the longest wait or, if none has a wait, the tightest budget.
    """
    policy: str = field(default="", kw_only=True)
    """The policy of the budget that this state describes. Only set with `also`.

    It may differ from the request's policy, so pass the request's policy to `refund`, not this one.
    """
    key: str = field(default="", kw_only=True)
    """The key of the budget that this state describes. Only set with `also`."""


@dataclass(slots=True)
class Decision(State):
    """The result of a take. It is truthy if the take is allowed, so you can write `if client.take(...)`."""

    allowed: bool
    shadowed: bool = False
    """Whether the take was allowed only because of shadow mode."""
    duplicate: bool = False
    """Whether the cluster had already seen the request id and returned the original decision."""
    headers: Mapping[str, str] = field(default_factory=dict)
    """The rate-limit headers to add to your response, if the take set `headers`."""
    shadowed_by: str | None = None
    """The limit that would have denied the take, if only that limit is in shadow mode. Such a take is charged."""
    receipt: str | None = None
    """Pass this to `refund` to undo exactly this take.

    A take has a receipt if it involves `keep`, credits or `max_wait`, or if it failed open.
    """
    _tightest: Mapping[str, Any] | None = field(default=None, kw_only=True, repr=False, compare=False)
    # The cluster's answer for the take's own budget, which the other fields don't always describe.
    _own: Mapping[str, Any] | None = field(default=None, kw_only=True, repr=False, compare=False)

    def __bool__(self) -> bool:
        return self.allowed


@dataclass(slots=True)
class Refund(State):
    """The state of a bucket after a refund."""

    refunded: int
    """The tokens returned to the tightest limit, which is less than the cost if it became full.

    Other limits and billed usage may change by more, so don't repeat a refund because this is 0.
    """


@dataclass(slots=True)
class Settlement:
    """The result of a commit or cancel, in tokens. All are 0 if the cluster held nothing, as after failing open."""

    committed: int = 0
    """The final cost."""
    refunded: int = 0
    """The part of the estimate that was refunded."""
    charged: int = 0
    """The tokens charged in addition to the estimate."""
    duplicate: bool = False
    """Whether the reservation had already been settled in the same way."""
    receipt: str | None = field(default=None, compare=False)
    """Pass this to `refund` to undo the final cost. A commit has a receipt if a policy uses `keep` or credits."""


@dataclass(slots=True)
class Override:
    """One stored layer of the overrides of a key, a pattern or a network."""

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
    then: Override | None = field(default=None, compare=False)
    """The layer beneath this one. The order is actions, boosts, trial, contract, plan and the plan that follows."""
    replaced: Sequence[Override] = field(default=(), compare=False)
    """The layers that a write ended, such as a trial, a deny or a contract. Only set in the result of a write."""
    until: datetime | None = None
    """When the override expires, if it was written with `until`."""
    kind: str | None = field(default=None, compare=False)
    """One of "plan", "trial", "contract", "boost" and "action".

    A trial is a temporary plan without `then`. Changes to limits are a permanent contract or a temporary boost.
    """


@dataclass(slots=True)
class Event:
    """A cluster event. Its `type` determines which other fields are set, as in the HTTP API."""

    type: str
    """For example "warning" or "policy". After "gap" or "slow", events may be missing or repeated."""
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
    """One key's usage of one limit in one window. Only `fixed_window` limits have windows."""

    key: str
    limit_name: str
    used: int
    limit: int
    window_start: datetime | None
    window_end: datetime | None
    overflow: bool
    """Whether this row counts the tokens of keys that shared the overflow bucket instead of having their own."""
    unconfirmed: int = 0
    """Leased tokens whose use was never reported, for example because a process was killed. Not included in `used`."""
    from_credits: int = 0
    """The part of `used` that was paid for with credits."""
    included: int = 0
    """The part of `used` that the limit covered.

    With `keep` or credits, `included`, `from_credits`, `owed` and `overage` add up to `used`.
    """
    owed: int = 0
    """The part of `used` that is debt, to be paid from later credits or allowances."""
    overage: int = 0
    """The part of `used` that nothing covered and that rlstore won't collect. Bill the customer for this."""


@dataclass(slots=True)
class UsageList:
    """The result of `Client.usage`."""

    usage: list[Usage]
    total: int
    """The number of matching rows, including those beyond `limit`."""
    incomplete: tuple[str, ...] = ()
    """Why a key's rows may be missing or too low. With `ended_after` or `ended_by`, an outage is an error instead."""
    ended_by: datetime | None = None
    """The cutoff time of this listing. Only set with `ended_after` or `ended_by`."""
