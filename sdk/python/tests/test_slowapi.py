"""The storage for `limits` in slowapi."""

import re

import fastapi
import pytest
import slowapi
from fastapi.testclient import TestClient
from test_limits import uri
from test_readme import block


def test_slowapi(endpoints, policy):
    hosts, names = ",".join(url.removeprefix("http://") for url in endpoints), {"app": fastapi.FastAPI()}
    exec(re.sub(r"127\.0\.0\.1:8101.*/api", f"{hosts}/{policy(2)}", block("slowapi")), names)
    with TestClient(names["app"]) as user:
        assert [user.get("/search").status_code for _ in range(3)] == [200, 200, 429]


def plain(request: fastapi.Request):
    return fastapi.Response()


async def awaited(request: fastapi.Request):
    return fastapi.Response()


@pytest.mark.parametrize("route", [plain, awaited])
@pytest.mark.parametrize(("burst", "cost", "days"), [(3, 1, 1), (3, 2, 1), (4, 2, 2)])
def test_retry_after_fits_the_cost(endpoints, policy, route, burst, cost, days):
    app = fastapi.FastAPI()
    app.state.limiter = slowapi.Limiter(lambda: "ann", storage_uri=uri(endpoints, policy(burst)), headers_enabled=True)
    app.add_exception_handler(slowapi.errors.RateLimitExceeded, slowapi._rate_limit_exceeded_handler)
    app.get("/")(app.state.limiter.limit("3/day", cost=cost)(route))
    with TestClient(app) as user:
        *allowed, denied = [user.get("/") for _ in range(burst // cost + 1)]
    assert {r.status_code for r in allowed} == {200} and denied.status_code == 429
    assert int(denied.headers["Retry-After"]) == pytest.approx(days * 86400, abs=100)


@pytest.mark.parametrize(("enforcement", "logins"), [("enforce", [500, 429]), ("shadow", [200, 200])])
def test_an_unmapped_login_doesnt_deny_other_routes(endpoints, policy, enforcement, logins):
    app = fastapi.FastAPI()
    limiter = slowapi.Limiter(lambda: "ann", storage_uri=uri(endpoints, policy(9, enforcement=enforcement)))
    app.get("/")(limiter.limit("100/minute")(plain))
    app.get("/login")(limiter.limit("5/minute")(awaited))
    with TestClient(app, raise_server_exceptions=False) as user:
        got = [user.get(path).status_code for path in ["/login", "/", "/login", "/login", "/"]]
    assert got == [200, 200, *logins, 200]
