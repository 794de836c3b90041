"""The exceptions that client calls raise."""

from typing import ClassVar, Literal

from ._types import Decision

# Only these codes may fail open. The others blame the caller, who must not gain from them.
UNAVAILABLE = frozenset({"unavailable", "no-leader", "overloaded", "draining", "disk-full", "outcome-unknown"})


class RlstoreError(Exception):
    """The base class of all errors from client calls. `code` gives the cause, and `outcome` whether it was applied."""

    outcome: ClassVar[Literal["not_applied", "unknown"]]
    _is_result = False  # take_batch has returned it

    def __init__(self, code: str, detail: str) -> None:
        super().__init__(code, detail)
        self.code = code
        self.detail = detail

    def __str__(self) -> str:
        return f"{self.code}: {self.detail}"

    def __bool__(self) -> bool:
        """An error in a batch is false, like a denial. Once raised, it is true, or a Future would swallow it."""
        return not self._is_result or self.__traceback__ is not None

    @property
    def unavailable(self) -> bool:
        """Whether the call failed because the cluster could not decide it in time."""
        return self.code in UNAVAILABLE


class NotAppliedError(RlstoreError):
    """The call failed and had no effect. It won't be applied later either."""

    outcome = "not_applied"


class OutcomeUnknownError(RlstoreError):
    """The call failed, but it may have been applied or may still be applied later."""

    outcome = "unknown"


class DeniedError(NotAppliedError):
    """A reservation or permit was denied. With `also`, `policy` names the budget with the longest wait."""

    def __init__(self, decision: Decision, policy: str = "") -> None:
        limit = f"the limit of policy {policy!r}" if policy else "the limit"
        super().__init__("quota-exceeded", f"{limit} is reached; retry in {decision.retry_after:g} s")
        self.args = (decision, policy)  # for pickle
        self.decision, self.policy = decision, policy
