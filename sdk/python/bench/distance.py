"""A caller for `make compare COMPARE="-measure distance"`. bench/compare/openloop describes its input and output.

PYTHONPATH=src python3 bench/distance.py asyncio|threads URL POLICY
"""

import asyncio
import itertools
import json
import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor

import rlstore

FAILED = -1
FIRST_TAKES = 32
MAX_THREADS = 256

failures = itertools.count()


def latency(decision, began):
    if decision.allowed and decision.source == "store":
        return (time.monotonic() - began) * 1000
    return FAILED


def failure(error):
    if next(failures) == 0:
        print(error, file=sys.stderr)
    return FAILED


def schedule(prefix, plan):
    """Yields the key of each take, and the seconds that are left until its time."""
    start = time.monotonic()
    for i, at in enumerate(plan):
        yield f"{prefix}:{os.getpid()}:{i}", max(0, start + at / 1000 - time.monotonic())


def follow_steps(play):
    play("first", [0] * FIRST_TAKES)
    print("ready", flush=True)
    plan = json.loads(input())
    print(json.dumps(play("take", plan)), flush=True)


def with_asyncio(url, policy):
    async def measure(key, began):
        try:
            return latency(await client.take(policy, key), began)
        except Exception as error:
            return failure(error)

    async def play(prefix, plan):
        takes = []
        for key, wait in schedule(prefix, plan):
            await asyncio.sleep(wait)
            takes.append(asyncio.create_task(measure(key, time.monotonic())))
        return await asyncio.gather(*takes)

    loop = asyncio.new_event_loop()
    client = rlstore.AsyncClient(url)
    follow_steps(lambda prefix, plan: loop.run_until_complete(play(prefix, plan)))
    loop.run_until_complete(client.close())


def with_threads(url, policy):
    def measure(key, began):
        try:
            return latency(client.take(policy, key), began)
        except Exception as error:
            return failure(error)

    def play(prefix, plan):
        takes = []
        for key, wait in schedule(prefix, plan):
            time.sleep(wait)
            takes.append(pool.submit(measure, key, time.monotonic()))
        return [take.result() for take in takes]

    with rlstore.Client(url) as client, ThreadPoolExecutor(MAX_THREADS) as pool:
        follow_steps(play)


if __name__ == "__main__":
    style, url, policy = sys.argv[1:]
    {"asyncio": with_asyncio, "threads": with_threads}[style](url, policy)
