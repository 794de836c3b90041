import contextlib

import flask
import httpx
import limits
import pytest
from conftest import eventually
from flask_limiter import Limiter
from flask_limiter.util import get_remote_address
from limits.errors import ConfigurationError
from limits.storage import storage_from_string

import rlstore.limits


def uri(endpoints, policy):
    return f"rlstore://{','.join(url.removeprefix('http://') for url in endpoints)}/{policy}"


def test_flask_limiter_follows_the_policy(endpoints, policy):
    app = flask.Flask(__name__)
    limiter = Limiter(
        lambda: "alice",
        app=app,
        default_limits=["1/minute"],
        headers_enabled=True,
        storage_uri=uri(endpoints, policy(3)),
        storage_options={"policies": {"50 per minute": policy(1)}},
    )

    @app.get("/")
    def home():
        return "hello"

    @app.get("/login")
    @limiter.limit("50/minute")
    def login():
        return "hello"

    user = app.test_client()
    responses = [user.get("/") for _ in range(4)]
    assert [r.status_code for r in responses] == [200, 200, 200, 429]
    assert [r.headers["X-RateLimit-Remaining"] for r in responses] == ["2", "1", "0", "0"]
    assert 86000 < int(responses[3].headers["Retry-After"]) <= 86402
    assert [user.get("/login").status_code for _ in range(2)] == [200, 429]


@pytest.mark.parametrize(
    ("policies", "swallow_errors", "want"),
    [([], False, [500, 429, 429]), ([], True, [200, 429, 429]), (["2/1 minute"], False, [200, 200, 429])],
)
def test_two_limits_share_a_policy_only_on_request(endpoints, policy, caplog, policies, swallow_errors, want):
    app, p = flask.Flask(__name__), policy(2)
    options = {"storage_options": {"policies": dict.fromkeys(policies, p)}, "swallow_errors": swallow_errors}
    limiter = Limiter(lambda: "ann", app=app, default_limits=["100/minute"], storage_uri=uri(endpoints, p), **options)
    app.get("/", endpoint="home")(lambda: "hello")

    @app.get("/login")
    @limiter.limit("2/minute")
    def login():
        return "hello"

    statuses = [app.test_client().get(path).status_code for path in ["/", "/login", "/login", "/login", "/"]]
    assert statuses == [200, *want, 200]
    assert ('{"policies": {"100/1 minute": "POLICY", "2/1 minute": "POLICY"}}' in caplog.text) == (not policies)


def unmapped_login(endpoints, api, limit, policies=None, deduct_when=None, first="/", **options):
    """Return a client of an application with a default limit and a login limit that has served one request."""
    app = flask.Flask(__name__)
    options |= {"storage_uri": uri(endpoints, api), "storage_options": {"policies": policies}}
    limiter = Limiter(lambda: flask.request.args.get("user", "ann"), app=app, default_limits=["100/minute"], **options)
    app.get("/", endpoint="home")(lambda: "hello")

    @app.get("/login")
    @limiter.limit(limit, deduct_when=deduct_when)
    def login():
        return "hello"

    assert app.test_client().get(first).status_code == 200
    return app.test_client()


@pytest.mark.parametrize("first", ["/", "/login"])
def test_the_default_limit_keeps_the_policy_whichever_request_is_first(endpoints, policy, first):
    user = unmapped_login(endpoints, policy(3), "5/minute", first=first)
    assert [user.get("/?user=bob").status_code for _ in range(4)] == [200, 200, 200, 429]
    assert [user.get("/login").status_code for _ in range(2)] == [500, 429]
    assert user.get("/").status_code == 200


def test_a_rare_route_with_a_higher_rate_cannot_take_the_policy_from_a_busy_site(endpoints, policy):
    user = unmapped_login(endpoints, policy(1000), "10/second")
    assert {user.get("/").status_code for _ in range(100)} == {200}
    assert [user.get("/login").status_code for _ in range(2)] == [500, 429]
    assert user.get("/").status_code == 200


@pytest.mark.parametrize("order", [1, -1])
@pytest.mark.parametrize("pair", [("10/second", "500/hour"), ("5/minute", "9/2 minutes"), ("60/minute", "1/second")])
def test_the_highest_rate_keeps_the_policy(endpoints, policy, pair, order):
    limiter = limits.strategies.FixedWindowRateLimiter(storage_from_string(uri(endpoints, policy(9))))
    higher, lower = items = [limits.parse(limit) for limit in pair]
    for item in items[::order]:
        with contextlib.suppress(ConfigurationError):
            limiter.hit(item, "k")
    with contextlib.suppress(ConfigurationError):
        assert not limiter.hit(lower, "k")
    assert (limiter.hit(higher, "k"), limiter.hit(lower, "k"), limiter.test(lower, "k")) == (True, False, False)


@pytest.mark.parametrize("first", ["/", "/login"])
@pytest.mark.parametrize("deduct_when", [None, lambda _: True], ids=["hit", "test"])
@pytest.mark.parametrize("enforcement", ["shadow", "off"])
def test_an_unmapped_limit_only_warns_without_enforcement(endpoints, policy, caplog, enforcement, deduct_when, first):
    p = policy(2, enforcement=enforcement)
    user = unmapped_login(endpoints, p, "5/minute", deduct_when=deduct_when, first=first, headers_enabled=True)
    assert [user.get(path).status_code for path in ["/", "/login"] * 3] == [200] * 6
    assert '"100/1 minute" and "5/1 minute" both use policy' in caplog.text


@pytest.mark.parametrize("deduct_when", [None, lambda _: True], ids=["hit", "test"])
def test_turning_enforcement_off_lifts_the_denial_of_an_unmapped_limit(endpoints, policy, deduct_when):
    p = policy(100)
    user = unmapped_login(endpoints, p, "5/minute", deduct_when=deduct_when, swallow_errors=True)
    assert [user.get("/login").status_code for _ in range(2)] == [200, 429]
    body = {"limits": [{"rate": 1, "per": "24h", "burst": 100}], "enforcement": "off"}
    httpx.put(f"{endpoints[0]}/v1/policies/{p}", json=body, trust_env=False).raise_for_status()
    eventually(lambda: user.get("/login").status_code == 200)


def test_an_unmapped_limit_denies_although_the_policy_has_overage(endpoints, policy):
    month = {"algorithm": "fixed_window", "rate": 1, "per": "month", "keep": 1, "overage": True}
    user = unmapped_login(endpoints, policy(month), "5/minute")
    assert [user.get(path).status_code for path in ["/login", "/login", "/"]] == [500, 429, 200]


def test_an_unmapped_limit_doesnt_lift_a_mapped_one(endpoints, policy):
    user = unmapped_login(endpoints, policy(100), "1/second;5/minute", {"5/minute": policy(5)}, swallow_errors=True)
    assert [user.get("/login").status_code for _ in range(20)] == [200] + [429] * 19
    assert user.get("/").status_code == 200


def test_an_unmapped_limit_with_deduct_when_denies(endpoints, policy, caplog):
    user = unmapped_login(
        endpoints, policy(100), "2/minute", deduct_when=lambda r: r.status_code == 200, swallow_errors=True
    )
    assert [user.get("/login").status_code for _ in range(4)] == [200, 429, 429, 429]
    assert caplog.text.count("denying a request") == 3


def test_an_unmapped_limit_doesnt_keep_a_process_on_the_in_memory_fallback(client, endpoints, policy):
    p = policy(100)
    client.set_override(p, "LIMITER/eve/*", action="deny")
    user = unmapped_login(endpoints, p, "50/minute", in_memory_fallback_enabled=True)
    user.get("/login")
    eventually(lambda: user.get("/?user=eve").status_code == 429)
    assert [user.get(path).status_code for path in ["/login", "/?user=eve"] * 3] == [429] * 6


def test_checking_a_meta_limit_doesnt_claim_the_policy(endpoints, policy):
    app = flask.Flask(__name__)
    storage = {"storage_uri": uri(endpoints, policy(100)), "storage_options": {"policies": {"5/minute": policy(5)}}}
    Limiter(lambda: "ann", app=app, default_limits=["100/minute"], meta_limits=["2/hour"], **storage)
    app.get("/")(lambda: "hello")
    assert [app.test_client().get("/").status_code for _ in range(3)] == [200] * 3


@pytest.mark.parametrize("prefix", ["", "shop"])
def test_networks_apply_to_flask_limiters_keys(client, endpoints, policy, prefix):
    app, p = flask.Flask(__name__), policy(5)
    client.set_override(p, network="198.51.100.0/24", action="deny")
    client.set_override(p, network="2001:db8::/64", limits=[{"rate": 1, "per": "24h"}])
    client.set_override(p, "*", limits=[{"rate": 9, "per": "24h"}])
    client.set_override(p, network="10.0.0.0/8", action="allow")
    client.set_override(p, "/".join(filter(None, ["LIMITER", prefix, "10.5.5.5/*"])), action="deny")
    limiter = Limiter(get_remote_address, app=app, key_prefix=prefix, storage_uri=uri(endpoints, p))
    app.get("/")(limiter.limit("5/hour")(lambda: "hello"))
    addresses = ["198.51.100.9", "198.51.101.9", "2001:db8::1", "2001:db8::1", "10.5.5.5"]
    got = [app.test_client().get("/", environ_base={"REMOTE_ADDR": address}).status_code for address in addresses]
    assert got == [429, 200, 200, 429, 429]


def test_the_call_of_limits_4(endpoints, policy):
    storage = storage_from_string(uri(endpoints, policy(3)))
    assert storage.incr("LIMITER/alice/3/1/day", 86400, elastic_expiry=False, amount=2) == 2


@pytest.mark.parametrize(("options", "want"), [({}, [(2, 0)]), ({"keep_usage": False}, [])])
def test_clear_keeps_the_usage_by_default(client, endpoints, policy, options, want):
    p = policy({"algorithm": "fixed_window", "rate": 2, "per": "month", "keep": 1})
    storage = storage_from_string(uri(endpoints, p), **options)
    storage.incr("{Hooli}/2/1/month", 0, 2)
    storage.incr("other/2/1/month", 0)
    storage.clear("{Hooli}/2/1/month")
    assert client.peek(p, "{Hooli}/2/1/month").remaining == 2
    assert [(row.used, row.unconfirmed) for row in client.usage(p, search="hooli").usage] == want


@pytest.mark.parametrize("key", ["alice", "a/1/2/3", "x" * 1000, "line\nbreak"], ids=range(4))
def test_hit_test_and_clear(endpoints, policy, key):
    storage = storage_from_string(uri(endpoints, policy(2)))
    limiter, item = limits.strategies.FixedWindowRateLimiter(storage), limits.parse("10/second")
    assert storage.check()
    assert not limiter.hit(item, key, cost=3)
    assert limiter.test(item, key, cost=2)
    assert limiter.hit(item, key, cost=2)
    assert not limiter.test(item, key)
    limiter.clear(item, key)
    assert limiter.hit(item, key)


def test_unavailable(nowhere):
    item = limits.parse("10/second")
    closed = storage_from_string(uri([nowhere], "demo"), timeout=0.1)
    assert not closed.check()
    with pytest.raises(rlstore.NotAppliedError):
        limits.strategies.FixedWindowRateLimiter(closed).hit(item, "k")
    opened = storage_from_string(uri([nowhere], "demo"), timeout=0.1, on_unavailable="open")
    limiter = limits.strategies.FixedWindowRateLimiter(opened)
    assert limiter.hit(item, "k") and limiter.test(item, "k", cost=11)


def responses(storage_uri, count, **limit):
    app = flask.Flask(__name__)
    limiter = Limiter(lambda: "alice", app=app, headers_enabled=True, storage_uri=storage_uri)
    app.get("/")(limiter.limit("3/day", **limit)(lambda: "hello"))
    return [app.test_client().get("/") for _ in range(count)]


@pytest.mark.parametrize("cost", [1, 5])
@pytest.mark.parametrize("enforcement", ["shadow", "off"])
def test_deduct_when_denies_nothing_without_enforcement(endpoints, policy, enforcement, cost):
    got = responses(uri(endpoints, policy(3, enforcement=enforcement)), 5, cost=cost, deduct_when=lambda _: True)
    assert [r.status_code for r in got] == [200] * 5
    remaining = "21000" if (enforcement, cost) == ("shadow", 1) else "33333"
    assert [r.headers["X-RateLimit-Remaining"] for r in got] == list(remaining)


@pytest.mark.parametrize("deduct_when", [None, lambda _: True], ids=["hit", "test"])
@pytest.mark.parametrize(("burst", "cost", "days"), [(3, 1, 1), (3, 2, 1), (4, 2, 2)])
def test_retry_after_fits_the_cost(endpoints, policy, deduct_when, burst, cost, days):
    *allowed, denied = responses(uri(endpoints, policy(burst)), burst // cost + 1, cost=cost, deduct_when=deduct_when)
    assert {r.status_code for r in allowed} == {200} and denied.status_code == 429
    assert int(denied.headers["Retry-After"]) == pytest.approx(days * 86400, abs=100)


def test_a_blocked_key_fails_the_test_although_it_has_tokens(endpoints, policy):
    storage = storage_from_string(uri(endpoints, policy(3, block_for="48h")))
    limiter, item = limits.strategies.FixedWindowRateLimiter(storage), limits.parse("10/second")
    assert [limiter.hit(item, "k", cost=2) for _ in range(2)] == [True, False]
    assert not limiter.test(item, "k")
    assert limiter.get_window_stats(item, "k").remaining == 0


@pytest.mark.parametrize("action", ["allow", "deny"])
def test_an_action_decides_hits_and_tests(endpoints, policy, action):
    name = policy(1)
    storage = storage_from_string(uri(endpoints, name))
    limiter, item = limits.strategies.FixedWindowRateLimiter(storage), limits.parse("10/second")
    override = {"key": "LIMITER/*", "action": action}
    httpx.put(f"{endpoints[0]}/v1/policies/{name}/overrides", json=override, trust_env=False).raise_for_status()
    eventually(lambda: limiter.test(item, "k", cost=2) == limiter.test(item, "k") == (action == "allow"))
    assert limiter.hit(item, "k", cost=2) == (action == "allow")


@pytest.mark.parametrize(("others", "passes"), [([], 6), ([{"name": "burst", "rate": 4, "per": "24h"}], 4)])
def test_a_limit_with_overage_denies_nothing(endpoints, policy, others, passes):
    month = {"name": "month", "algorithm": "fixed_window", "rate": 2, "per": "month", "keep": 1, "overage": True}
    storage = storage_from_string(uri(endpoints, policy(month, *others)))
    limiter, item = limits.strategies.FixedWindowRateLimiter(storage), limits.parse("2/month")
    with storage.client:  # with deduct_when, Flask-Limiter tests first and hits later
        assert sum(limiter.test(item, "k") and limiter.hit(item, "k") for _ in range(6)) == passes


def test_get_expiry_reuses_the_answer_of_get_once_for_the_same_key_and_cost(endpoints, policy, monkeypatch):
    storage = storage_from_string(uri(endpoints, policy(3)))
    strategy, limit = limits.strategies.FixedWindowRateLimiter(storage), limits.parse("3/day")
    asked, explain = [], storage._explain
    monkeypatch.setattr(storage, "_explain", lambda key, cost: asked.append(cost) or explain(key, cost))

    def costs_asked(*calls):
        asked.clear()
        for call, user in calls:
            call(limit.key_for(user))
        return asked

    get, get_expiry = storage.get, storage.get_expiry
    assert strategy.hit(limit, "ann")
    assert costs_asked((get, "ann"), (get_expiry, "ann")) == [1]
    assert costs_asked((get, "ann"), (get, "ann"), (get_expiry, "ann"), (get_expiry, "ann")) == [1, 1, 1]
    assert costs_asked((get, "ann"), (get_expiry, "bob")) == [1, 1]
    assert costs_asked((get, "bob"), (storage.clear, "bob"), (get_expiry, "bob")) == [1, 1]
    assert costs_asked((get, "ann"), (lambda key: storage.incr(key, 0), "ann"), (get_expiry, "ann")) == [1, 1]
    assert not strategy.hit(limit, "ann", cost=2)
    assert costs_asked((get, "ann"), (get_expiry, "ann")) == [1, 2]
