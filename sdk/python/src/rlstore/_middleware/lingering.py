"""Lets a caller's next request in this process wait for the short background tasks of its previous request."""

import asyncio
from collections.abc import Iterable

from .._types import Take

LINGER = 0.5  # seconds after a response

# The requests that have sent their whole response and still hold permits, with their policies and keys.
_lingering: dict[asyncio.Future[None], set[tuple[str, object]]] = {}


def linger(takes: Iterable[Take]) -> asyncio.Future[None]:
    """Make requests for the same buckets wait, until the result is canceled or the time is up."""
    loop = asyncio.get_running_loop()
    request: asyncio.Future[None] = loop.create_future()
    _lingering[request] = {bucket for take in takes for bucket in _buckets(take)}
    request.add_done_callback(_lingering.pop)
    loop.call_later(LINGER, request.cancel)
    return request


async def wait_for_lingering(take: Take) -> None:
    loop, buckets = asyncio.get_running_loop(), _buckets(take)
    earlier = [each for each, held in list(_lingering.items()) if each.get_loop() is loop and held & buckets]
    if earlier:
        await asyncio.wait(earlier)


def _buckets(take: Take) -> set[tuple[str, object]]:
    budgets = take.also if isinstance(take.also, list) else []  # the client rejects invalid ones later
    return {(take.policy, take.key), *(each for each in budgets if isinstance(each, tuple))}
