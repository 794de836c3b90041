"""Runs the README's code for slowapi. conda-forge lacks that package, so pytest only runs this file if you name it."""

import re

import fastapi
from fastapi.testclient import TestClient
from test_readme import block


def test_slowapi(endpoints, policy):
    hosts, names = ",".join(url.removeprefix("http://") for url in endpoints), {"app": fastapi.FastAPI()}
    exec(re.sub(r"127\.0\.0\.1:8101.*/api", f"{hosts}/{policy(2)}", block("slowapi")), names)
    with TestClient(names["app"]) as user:
        assert [user.get("/search").status_code for _ in range(3)] == [200, 200, 429]
