import math

from conftest import eventually

import rlstore

HOURLY = {"rate": 1, "per": "1h"}


def test_a_flood_is_denied_from_memory_and_its_next_take_reports_it(client, policy, monkeypatch):
    name, bodies = policy(HOURLY, remember_denials="10s"), []
    submit = client._submit
    monkeypatch.setattr(client, "_submit", lambda *calls: (bodies.extend(c.body for c in calls), submit(*calls)))
    flood = [client.take(name, "k", headers=True) for _ in range(106)]
    assert [decision.source for decision in flood] == ["store"] * 6 + ["remembered"] * 100
    assert len(bodies) == 6
    assert client.take(name, "k", priority=True).source == "store"
    assert bodies[-1]["repeated_denials"] == 100

    eventually(lambda: client.take(name, "k", headers=True).retry_after < 3598)
    later = client.take(name, "k", headers=True)
    assert later.headers["Retry-After"] == str(math.ceil(later.retry_after))
    assert later.headers["RateLimit"].endswith(";t={0};a=0;w={0}".format(later.headers["Retry-After"]))


def test_a_ban_that_a_node_repeats_holds_in_an_outage_and_ends_for_the_client_that_lifts_it(endpoints, policy):
    name = policy(HOURLY, remember_denials="10s", on_unavailable="open")
    with rlstore.Client(endpoints[:1], timeout=30) as first:
        first.ban(name, "k")
        assert [first.take(name, "k").source for _ in range(10)][-1] == "remembered"
        with rlstore.Client(endpoints[:1], timeout=30, on_unavailable="policy") as other:
            assert other.take(name, "k").source == "remembered"
            assert other._calls.rules._verdict(name, "k") == "banned"
        first.lift_ban(name, "k")
        assert first.take(name, "k")
