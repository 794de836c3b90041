"""A client for rlstore, a replicated rate-limit store."""

from ._client import AsyncClient, Client
from ._errors import DeniedError, NotAppliedError, OutcomeUnknownError, RlstoreError
from ._keys import address_key, hashed
from ._scopes import AsyncPermit, AsyncReservation, Permit, Reservation
from ._types import Decision, Event, Override, Refund, Settlement, State, Take, Usage, UsageList

__all__ = [
    "AsyncClient",
    "AsyncPermit",
    "AsyncReservation",
    "Client",
    "Decision",
    "DeniedError",
    "Event",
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
    "address_key",
    "hashed",
]
