"""Makes the calls of bench/features in the repository's root, whose scripts.go describes the protocol."""

import asyncio
import itertools
import json
import os
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from typing import Any

import limits

import rlstore
import rlstore.limits

CALLERS, COUNT, CUSTOMERS = map(int, sys.argv[2:])
KEYS = itertools.cycle([f"{{c{n}}}k" for n in range(CUSTOMERS)])
ENDPOINTS = os.environ["RLSTORE_ENDPOINTS"]
# Flask-Limiter calls hit for each page, and get_window_stats for its headers.
LIMITER = limits.strategies.FixedWindowRateLimiter(
    rlstore.limits.RlstoreStorage(f"rlstore://{ENDPOINTS.removeprefix('http://')}/bucket", timeout=60)
)
LIMIT = limits.parse("1000000/day")


def with_threads(
    client: rlstore.Client, keys: Iterator[str], op: str, policy: str, max_wait: float, also: str = ""
) -> int:
    denials = 0
    for key in keys:
        if op == "take":
            denials += not client.take(policy, key, also=[(also, key)] if also else []).allowed
        elif op == "atomic":
            denials += not all(client.take_batch([rlstore.Take(policy, key), rlstore.Take(also, key)], atomic=True))
        elif op in ("hit", "headers"):
            denials += not LIMITER.hit(LIMIT, key)
            if op == "headers":
                LIMITER.get_window_stats(LIMIT, key)
        elif op == "reserve":
            with client.reserve(policy, key, cost=2, max_wait=max_wait) as reservation:
                reservation.commit(1)
        elif op == "permit":
            with client.acquire(policy, key, max_wait=max_wait):
                pass
        else:
            getattr(client, op)(policy, key)
    return denials


async def with_tasks(
    client: rlstore.AsyncClient, keys: Iterator[str], op: str, policy: str, max_wait: float, also: str = ""
) -> int:
    denials = 0
    for key in keys:
        if op == "take":
            denials += not (await client.take(policy, key, also=[(also, key)] if also else [])).allowed
        elif op == "atomic":
            takes = [rlstore.Take(policy, key), rlstore.Take(also, key)]
            denials += not all(await client.take_batch(takes, atomic=True))
        elif op == "reserve":
            async with client.reserve(policy, key, cost=2, max_wait=max_wait) as reservation:
                await reservation.commit(1)
        elif op == "permit":
            async with client.acquire(policy, key, max_wait=max_wait):
                pass
        else:
            await getattr(client, op)(policy, key)
    return denials


def runs() -> Iterator[tuple[Iterator[str], dict[str, Any]]]:
    for line in sys.stdin:
        call = json.loads(line)
        waits = call.pop("waits", False)
        keys = itertools.repeat("jobs") if waits else KEYS
        yield itertools.islice(keys, COUNT), call | {"max_wait": 60 if waits else 0}


def run_threads() -> None:
    with rlstore.Client(ENDPOINTS, timeout=60) as client, ThreadPoolExecutor(CALLERS) as pool:
        for keys, call in runs():
            callers = [pool.submit(with_threads, client, keys, **call) for _ in range(CALLERS)]
            os.write(3, b"%d\n" % sum(caller.result() for caller in callers))


async def run_tasks() -> None:
    async with rlstore.AsyncClient(ENDPOINTS, timeout=60) as client:
        for keys, call in runs():
            denials = await asyncio.gather(*(with_tasks(client, keys, **call) for _ in range(CALLERS)))
            os.write(3, b"%d\n" % sum(denials))


if sys.argv[1] == "threads":
    run_threads()
else:
    asyncio.run(run_tasks())
