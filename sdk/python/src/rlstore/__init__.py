"""A client for rlstore, a replicated rate-limit store."""

from ._client import AsyncClient, Client
from ._credits import CreditChange, CreditList, Grant
from ._errors import DeniedError, NotAppliedError, OutcomeUnknownError, RlstoreError
from ._middleware.keys import address_key, client_address, hashed
from ._scopes import AsyncPermit, AsyncReservation, Permit, Reservation
from ._types import Budget, Decision, Event, LimitState, Override, Refund, Settlement, State, Take, Usage, UsageList
from ._webhook import LimitWarning, WebhookError, verify_webhook

__all__ = [
    "AsyncClient",
    "AsyncPermit",
    "AsyncReservation",
    "Budget",
    "Client",
    "CreditChange",
    "CreditList",
    "Decision",
    "DeniedError",
    "Event",
    "Grant",
    "LimitState",
    "LimitWarning",
    "NotAppliedError",
    "OutcomeUnknownError",
    "Override",
    "Permit",
    "Refund",
    "Reservation",
    "RlstoreError",
    "Settlement",
    "State",
    "Take",
    "Usage",
    "UsageList",
    "WebhookError",
    "address_key",
    "client_address",
    "hashed",
    "verify_webhook",
]
