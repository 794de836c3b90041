"""Runs the README's code in the real frameworks."""

import os
import re
import subprocess
import sys
from pathlib import Path
from types import SimpleNamespace
from typing import Annotated

import fastapi
import flask
import httpx
import pytest
from conftest import BINARY, serve_asgi
from fastapi.responses import PlainTextResponse
from fastapi.testclient import TestClient

import rlstore
from rlstore.fastapi import install, rate_limit
from rlstore.wsgi import RateLimitMiddleware

README = (Path(__file__).parents[1] / "README.md").read_text()
BILLED = {"algorithm": "fixed_window", "rate": 100, "per": "month", "keep": 1}


def block(text):
    """Return the only code block that has this text."""
    [code] = [code for code in re.findall(r"(?s)```python\n(.*?)```", README) if text in code]
    return code


def current_user(x_user: Annotated[int | None, fastapi.Header()] = None):
    if x_user is None:
        raise fastapi.HTTPException(401)
    return SimpleNamespace(id=x_user)


def test_a_route_of_fastapi_acts_as_one_with_the_site(endpoints, client, policy):
    api, search = policy(BILLED), policy(3)
    code = block("FastAPI(lifespan") + block("rlstore.fastapi")
    names = {"rlstore": rlstore, "endpoints": endpoints, "current_user": current_user}
    exec(code.replace('"api"', repr(api)).replace('"search"', repr(search)), names)
    with TestClient(names["app"], headers={"X-Api-Key": "secret"}) as user:
        responses = [user.get("/search?q=a", headers={"X-User": name}) for name in "111112"]
        assert user.get("/search?q=a").status_code == 401
    assert [response.status_code for response in responses] == [200, 200, 200, 429, 429, 200]
    assert re.findall(r'"(.*?)";r=(\d+)', responses[4].headers["RateLimit"]) == [
        ("default", "96"),
        (f"{search}/default", "0"),
    ]
    assert (responses[4].json()["title"], "Retry-After" in responses[4].headers) == ("Quota exceeded", True)
    assert client.peek(api, rlstore.hashed("secret")).used == 5
    assert [client.peek(search, key).remaining for key in "12"] == [0, 2]
    assert names["client"]._closed


def test_a_route_has_the_options_of_the_middleware(endpoints, client, policy):
    p = policy({"name": "day", "rate": 1, "per": "24h", "burst": 2}, {"algorithm": "concurrency", "max": 1})
    app, async_client = fastapi.FastAPI(), rlstore.AsyncClient(endpoints, timeout=30)
    install(app)
    limit = rate_limit(
        async_client,
        lambda request: p,
        key=lambda request: request.path_params["name"],
        refund_if=lambda status, request: status == 404,
        on_denied=lambda decision, request: PlainTextResponse(f"not {request.url.path}", 429),
        permit=True,
    )

    @app.get("/{name}", dependencies=[limit])
    def handler(name: str, found: bool = True):
        if not found:
            raise fastapi.HTTPException(404)
        return PlainTextResponse(str(client.peek(p, name).limits[1].remaining))

    with serve_asgi(app, async_client) as port, httpx.Client(trust_env=False, timeout=120) as user:
        responses = [user.get(f"http://127.0.0.1:{port}/a?found={found}") for found in (0, 0, 0, 1, 1, 1)]
    assert [response.status_code for response in responses] == [404, 404, 404, 200, 200, 429]
    assert [response.text for response in responses[3:]] == ["0", "0", "not /a"]
    assert all("RateLimit" in response.headers for response in responses)


def test_a_route_says_that_install_is_missing(endpoints):
    app = fastapi.FastAPI()
    app.get("/", dependencies=[rate_limit(rlstore.AsyncClient(endpoints), "demo")])(lambda: "hello")
    with pytest.raises(RuntimeError, match="install"):
        TestClient(app).get("/")


def test_each_test_may_have_its_own_test_client(endpoints, policy):
    names = {"rlstore": rlstore, "endpoints": endpoints}
    exec(block("FastAPI(lifespan").replace('"api"', repr(policy(2))), names)
    names["app"].get("/")(lambda: "hello")
    for status in (200, 200, 429):
        with TestClient(names["app"]) as user:
            assert user.get("/").status_code == status


def test_the_first_examples_pass_their_health_check_in_an_outage(nowhere):
    names = {"rlstore": rlstore, "endpoints": [nowhere]}
    exec(block("FastAPI(lifespan"), names)
    names["app"].get("/healthz")(lambda: "ok")
    with TestClient(names["app"]) as user:
        assert user.get("/healthz").status_code == 200
    names["app"] = flask.Flask(__name__)
    exec(block("atexit.register"), names)
    names["app"].get("/healthz")(lambda: "ok")
    with names["client"]:
        assert names["app"].test_client().get("/healthz").status_code == 200


def test_a_route_of_flask_is_limited_by_its_user(client, policy):
    app, api = flask.Flask(__name__), policy(BILLED)
    app.wsgi_app = RateLimitMiddleware(app.wsgi_app, client, api, key=lambda _: "k")
    app.before_request(lambda: setattr(flask.g, "user", SimpleNamespace(id=int(flask.request.args["user"]))))
    names = {"app": app, "client": client, "login_required": lambda view: view}
    exec(block("flask.g.user").replace('"search"', repr(policy(2))), names)
    responses = [app.test_client().get(f"/search?user={user}") for user in "1112"]
    assert [response.status_code for response in responses] == [200, 200, 429, 200]
    assert responses[0].json == {"results": []} and "Retry-After" in responses[2].headers
    assert client.peek(api, "k").used == 3


DJANGO_SITE = """
import django, django.conf, django.test, rlstore, sys, uuid
apps = ["django.contrib.auth", "django.contrib.contenttypes"]
django.conf.settings.configure(INSTALLED_APPS=apps, ROOT_URLCONF=__name__, ALLOWED_HOSTS=["*"])
django.setup()
from django.contrib.auth.models import AnonymousUser, User
client, urlpatterns = rlstore.Client(sys.argv[2:], timeout=30), []
exec(sys.argv[1])
for user in [AnonymousUser(), User(pk=1), User(pk=1), User(pk=uuid.uuid4())]:
    request = django.test.RequestFactory().get("/search")
    request.user = user
    response = search(request)
    print(response.status_code, *(name for name in ("RateLimit", "Retry-After") if name in response))
"""


def test_a_route_of_django_is_limited_by_its_user(endpoints, policy):
    code = block("request.user.pk").replace('"search"', repr(policy(1)))
    output = subprocess.check_output([sys.executable, "-c", DJANGO_SITE, code, *endpoints], text=True, timeout=120)
    assert output.splitlines() == ["302", "200 RateLimit", "429 RateLimit Retry-After", "200 RateLimit"]


TESTS_OF_A_TEAM = """
import pytest, rlstore

@pytest.mark.parametrize("run", range(2))
def test_counts_are_fresh(endpoints, run):
    with rlstore.Client(endpoints, timeout=30) as client:
        assert [client.take("login", "ann").allowed for _ in range(2)] == [True, False]
"""


def test_the_fixture_gives_each_test_fresh_counts(tmp_path):
    (tmp_path / "conftest.py").write_text(block("pytest.fixture"))
    (tmp_path / "test_team.py").write_text(TESTS_OF_A_TEAM)
    (tmp_path / "policies.yaml").write_text("{name: login, limits: [{rate: 1, per: 24h}]}")
    (tmp_path / "rlstore").symlink_to(Path(BINARY).resolve())
    paths = {"PATH": f"{tmp_path}:{os.environ['PATH']}", "PYTHONPATH": str(Path(rlstore.__file__).parents[1])}
    subprocess.run([sys.executable, "-m", "pytest"], cwd=tmp_path, env=os.environ | paths, check=True, timeout=300)
