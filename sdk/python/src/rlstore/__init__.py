"""A client for rlstore, a replicated rate-limit store."""

from ._client import AsyncClient, Client
from ._errors import DeniedError, NotAppliedError, OutcomeUnknownError, RlstoreError
from ._keys import address_key, hashed
from ._scopes import AsyncPermit, AsyncReservation, Permit, Reservation
from ._types import Decision, Refund, State, Take, Usage, UsageList

__all__ = [
    "AsyncClient",
    "AsyncPermit",
    "AsyncReservation",
    "Client",
    "Decision",
    "DeniedError",
    "NotAppliedError",
    "OutcomeUnknownError",
    "Permit",
    "Refund",
    "Reservation",
    "RlstoreError",
    "State",
    "Take",
    "Usage",
    "UsageList",
    "address_key",
    "hashed",
]
