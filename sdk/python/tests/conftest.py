import contextlib
import itertools
import os
import random
import socket
import subprocess
import time
from pathlib import Path

import httpx
import pytest

import rlstore

BINARY = os.environ.get("RLSTORE_BIN") or Path(__file__).parents[3] / "bin" / "rlstore"

FIRST_PORT, LAST_PORT = 27130, 27199  # below the range that outgoing connections use

_names = itertools.count()


def free_ports(count):
    """Return the first of `count` free ports in a row."""
    for first in random.sample(range(FIRST_PORT, LAST_PORT - count), 40):  # random, in case two runs start at once
        with contextlib.suppress(OSError), contextlib.ExitStack() as stack:
            for port in range(first, first + count):
                stack.enter_context(socket.create_server(("127.0.0.1", port)))
            return first
    raise RuntimeError("no free ports")


def eventually(condition):
    deadline = time.monotonic() + 20
    while not condition():
        assert time.monotonic() < deadline, "the condition did not become true in time"
        time.sleep(0.02)


@pytest.fixture(scope="session")
def endpoints():
    port = free_ports(6)
    urls = [f"http://127.0.0.1:{port + n}" for n in range(3)]
    with subprocess.Popen([BINARY, "dev", "--http-port", str(port), "--raft-port", str(port + 3)]) as process:
        try:
            with rlstore.Client(urls, timeout=30) as client:
                eventually(lambda: isinstance(client.take_batch([rlstore.Take("demo", "up")])[0], rlstore.Decision))
            yield urls
        finally:
            process.terminate()


@pytest.fixture
def client(endpoints):
    with rlstore.Client(endpoints) as client:
        yield client


@pytest.fixture
def policy(endpoints):
    """Return a function that creates a policy: with its limits, or with a size that doesn't refill during a test."""

    def create(*limits):
        name = f"p{next(_names)}"
        limits = [{"rate": 1, "per": "24h", "burst": n} if isinstance(n, int) else n for n in limits]
        httpx.put(f"{endpoints[0]}/v1/policies/{name}", json={"limits": limits}, trust_env=False).raise_for_status()
        return name

    return create


@pytest.fixture
def nowhere():
    """Return a URL that refuses connections."""
    return f"http://127.0.0.1:{LAST_PORT}"
