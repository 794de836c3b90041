"""Makes the calls of bench/features in the repository's root, whose scripts.go describes the protocol."""

import asyncio
import itertools
import json
import os
import sys
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import rlstore

CALLERS, COUNT, CUSTOMERS = map(int, sys.argv[2:])
KEYS = itertools.cycle([f"{{c{n}}}k" for n in range(CUSTOMERS)])
ENDPOINTS = os.environ["RLSTORE_ENDPOINTS"]


def with_threads(client: rlstore.Client, keys: Iterator[str], op: str, policy: str, also: str = "") -> int:
    denials = 0
    for key in keys:
        if op == "take":
            denials += not client.take(policy, key, also=[(also, key)] if also else []).allowed
        elif op == "reserve":
            with client.reserve(policy, key, cost=2) as reservation:
                reservation.commit(1)
        elif op == "permit":
            with client.acquire(policy, key):
                pass
        else:
            getattr(client, op)(policy, key)
    return denials


async def with_tasks(client: rlstore.AsyncClient, keys: Iterator[str], op: str, policy: str, also: str = "") -> int:
    denials = 0
    for key in keys:
        if op == "take":
            denials += not (await client.take(policy, key, also=[(also, key)] if also else [])).allowed
        elif op == "reserve":
            async with client.reserve(policy, key, cost=2) as reservation:
                await reservation.commit(1)
        elif op == "permit":
            async with client.acquire(policy, key):
                pass
        else:
            await getattr(client, op)(policy, key)
    return denials


def runs() -> Iterator[tuple[Iterator[str], dict[str, str]]]:
    for line in sys.stdin:
        yield itertools.islice(KEYS, COUNT), json.loads(line)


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
