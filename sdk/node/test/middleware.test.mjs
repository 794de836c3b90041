import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer, get as httpGet } from "node:http";
import { after, describe, test } from "node:test";
import express from "express";
import { rateLimit as expressRateLimit } from "express-rate-limit";
import Fastify from "fastify";
import { Client } from "rlstore";
import { rateLimit as forExpress } from "rlstore/express";
import { withPolicy } from "rlstore/express-rate-limit";
import { rateLimit as forFastify } from "rlstore/fastify";
import { rateLimit as forFetch } from "rlstore/fetch";
import { eventually, freeAddress, listen, startNode } from "./node.mjs";

const node = await startNode();
const unreachable = [`http://${await freeAddress()}`];
const quiet = (endpoints, options) => new Client({ endpoints, timeoutMs: 30_000, onError() {}, ...options });
const client = quiet([node.url]);
const daily = (rate) => [{ rate, per: "24h" }];

async function serve(t, handler) {
  const server = createServer(handler);
  const url = `http://${await listen(server)}`;
  t.after(() => server.close().closeAllConnections());
  return Object.assign((headers, path = "/") => fetch(url + path, { headers }), { url });
}

function serveExpress(t, middleware) {
  return serve(t, express().use(middleware).use((request, response) => {
    response.status(request.path === "/fail" ? 500 : 200).send("hello");
  }));
}

// Each returns a function that sends a request with some headers to a limited app.
const frameworks = {
  express: (t, client, options) => serveExpress(t, forExpress(client, options)),
  async fastify(t, client, options) {
    const app = Fastify().addHook("onRequest", forFastify(client, options)).get("/", () => "hello");
    await app.ready();
    return serve(t, app.routing);
  },
  fetch(t, client, options) {
    const handler = forFetch(client, { ...options, address: (_, ip) => ip }, () => fetch("data:,hello"));
    return (headers) => handler(new Request("http://localhost/", { headers }), "::ffff:127.0.0.1");
  },
};

const user = ({ headers }) => (headers instanceof Headers ? headers.get("user") : headers.user);

async function statuses(get, ...requests) {
  const all = [];
  for (const headers of requests) all.push((await get(headers)).status);
  return all;
}

describe("middleware", { concurrency: true }, () => {
  after(() => node.stop());

  for (const [policy, start] of Object.entries(frameworks)) {
    test(`${policy} limits by key, and else by address`, async (t) => {
      await node.send("PUT", `/v1/policies/${policy}`, { limits: daily(2), anonymous: { limits: daily(1) } });
      const get = await start(t, client, { policy, key: user, skip: (request) => user(request) === "health" });
      const first = await get({ user: "a" });
      assert.equal(await first.text(), "hello");
      assert.match(first.headers.get("RateLimit"), /^"default";r=1;/);
      assert.equal(first.headers.get("RateLimit-Policy"), '"default";q=2;w=86400');
      assert.deepEqual(await statuses(get, { user: "a" }, { user: "b" }, { user: "x".repeat(600) }), [200, 200, 400]);
      const denied = await get({ user: "a" });
      assert.deepEqual([denied.status, (await denied.json()).title], [429, "Quota exceeded"]);
      assert.ok(Number(denied.headers.get("Retry-After")) > 40_000);
      assert.deepEqual(await statuses(get, {}, {}), [200, 429]);
      assert.equal((await client.peek(policy, "127.0.0.1", { anonymous: true })).remaining, 0);
      assert.deepEqual(await statuses(get, ...Array(3).fill({ user: "health" })), [200, 200, 200]);
    });

    test(`${policy} charges further budgets, and keeps their headroom for priority`, async (t) => {
      const name = `${policy}-teams`;
      await node.send("PUT", `/v1/policies/${name}`, { limits: [{ rate: 2, per: "24h", headroom: "50%" }] });
      const get = await start(t, client, {
        policy: name,
        key: (request) => `{acme}${user(request)}`,
        also: async () => [{ policy: name, key: "{acme}" }],
        priority: (request) => user(request) === "boss",
      });
      const all = await statuses(get, ...["ann", "bob", "boss", "boss"].map((user) => ({ user })));
      assert.deepEqual(all, [200, 429, 200, 429]);
      const { headers } = await get({ user: "ann" });
      for (const list of ["RateLimit", "RateLimit-Policy"]) assert.equal(headers.get(list).split(", ").length, 2);
    });

    test(`${policy} answers a cost above a burst with 400, and reports it`, async (t) => {
      const [small, large] = [`${policy}-small`, `${policy}-large`];
      await node.send("PUT", `/v1/policies/${small}`, { limits: daily(2) });
      await node.send("PUT", `/v1/policies/${large}`, { limits: daily(9) });
      for (const [own, further] of [[small, large], [large, small]]) {
        const codes = [];
        const reporting = quiet([node.url], { onError: ({ code }) => codes.push(code) });
        const also = [{ policy: further, key: "{a}" }];
        const get = await start(t, reporting, { policy: own, key: () => "{a}", cost: 3, also });
        assert.deepEqual([(await get()).status, codes], [400, ["cost-exceeds-burst"]]);
      }
    });

    test(`${policy} accepts whole numbers as keys`, async (t) => {
      const name = `${policy}-ids`;
      await node.send("PUT", `/v1/policies/${name}`, { limits: daily(3) });
      const ids = [42, 42n, "42", 42, 0, 2n ** 64n, 1.5, NaN, 2 ** 53, ["a", "b"]];
      const get = await start(t, client, { policy: name, key: (request) => ids[user(request)] });
      const all = await statuses(get, ...ids.map((_, user) => ({ user })));
      assert.deepEqual(all, [200, 200, 200, 429, 200, 200, 400, 400, 400, 400]);
      for (const key of ["0", "18446744073709551616"]) assert.equal((await client.peek(name, key)).remaining, 2);
    });

    test(`${policy} doesn't charge the address if the key's header is repeated`, async (t) => {
      const name = `${policy}-twice`;
      await node.send("PUT", `/v1/policies/${name}`, { limits: daily(3) });
      const get = await start(t, client, { policy: name, key: user });
      if (get.url) (await once(httpGet(get.url, { headers: { user: ["a", "b"] } }), "response"))[0].resume();
      else await get([["user", "a"], ["user", "b"]]); // fetch() would join the two lines before it sends them
      assert.equal((await client.peek(name, "a, b")).remaining, 2);
      assert.equal((await client.peek(name, "127.0.0.1", { anonymous: true })).remaining, 3);
    });

    test(`${policy} fails open only in an outage, and only if asked`, async (t) => {
      for (const [client, status] of [
        [quiet(unreachable, { timeoutMs: 100 }), 503],
        [quiet(unreachable, { timeoutMs: 100, onUnavailable: "open" }), 200],
        [quiet([node.url], { onUnavailable: "open" }), 500],
      ]) {
        const response = await (await start(t, client, { policy: "missing" }))();
        assert.deepEqual([response.status, response.headers.get("RateLimit")], [status, null]);
      }
    });
  }

  test("express-rate-limit enforces and shows each key's limit from the policy", async (t) => {
    await node.send("PUT", "/v1/policies/store", { limits: daily(3) });
    await node.send("PUT", "/v1/policies/store/overrides", { key: "vip", limits: daily(8) });
    const options = { standardHeaders: true, keyGenerator: user };
    const limiter = expressRateLimit(withPolicy(client, "store", options));
    const get = await serveExpress(t, limiter);
    await Promise.all(Object.entries({ plain: 3, vip: 8 }).map(async ([user, limit]) => {
      const responses = await Promise.all(Array.from({ length: 10 }, () => get({ user })));
      const left = responses.filter(({ ok }) => ok).map(({ headers }) => Number(headers.get("RateLimit-Remaining")));
      assert.deepEqual(left.sort(), [...Array(limit).keys()]);
      for (const { ok, headers } of responses) {
        assert.equal(headers.get("X-RateLimit-Limit"), String(limit));
        assert.equal(headers.get("RateLimit-Policy"), `"default";q=${limit};w=86400`);
        assert.equal(Number(headers.get("Retry-After")) > 10_000, !ok);
      }
    }));
    assert.equal((await limiter.getKey("vip")).totalHits, 8);
    await limiter.resetKey("vip");
    assert.equal((await get({ user: "vip" })).status, 200);
  });

  test("express-rate-limit's headers are those of a node", async (t) => {
    const month = { name: "month", algorithm: "fixed_window", rate: 1, per: "month", keep: 1 };
    const cases = {
      overage: [[{ ...month, overage: true }], [null, null]],
      beside: [[{ ...month, overage: true }, { name: "day", rate: 9, per: "24h" }], ["9", "8"]],
      prepaid: [[{ ...month, rate: 0, credits: true }], ["49", "49"]],
    };
    const numbers = ({ headers }) => ["Limit", "Remaining"].map((name) => headers.get(`X-RateLimit-${name}`));
    for (const [policy, [limits, want]] of Object.entries(cases)) {
      await node.send("PUT", `/v1/policies/${policy}`, { limits, headers: ["x-ratelimit"] });
      const paying = limits[0].credits ? ["a", "b"] : [];
      for (const key of paying) await client.addCredits(policy, key, { id: "x", amount: 50 });
      const get = await serveExpress(t, expressRateLimit(withPolicy(client, policy, { keyGenerator: () => "a" })));
      const direct = await client.take(policy, "b", { headers: true });
      assert.deepEqual([numbers(await get()), numbers({ headers: new Headers(direct.headers) })], [want, want], policy);
    }
  });

  test("express-rate-limit takes any key", async (t) => {
    await node.send("PUT", "/v1/policies/any-key", { limits: daily(1) });
    const long = "é".repeat(300);
    const keys = [42, 1.5, "", undefined, null, long, `${long}x`];
    keys.push("a\nb", "\x85", "\ud800", "\ud801", { a: 1 }, { a: 2n });
    const limiter = expressRateLimit(withPolicy(client, "any-key", { keyGenerator: (request) => keys[user(request)] }));
    const get = await serveExpress(t, limiter);
    await Promise.all(keys.map(async (key, user) => {
      assert.deepEqual(await statuses(get, { user }, { user }), [200, 429], `key ${user}`);
      assert.equal((await limiter.getKey(key)).totalHits, 1);
    }));
    assert.equal((await client.peek("any-key", "42")).remaining, 0);
    await eventually(() => limiter.resetKey(""));
    assert.equal((await limiter.getKey("")).totalHits, 0);
  });

  test("express-rate-limit charges an IPv6 address to its /64, unless told otherwise", async (t) => {
    await node.send("PUT", "/v1/policies/nets", { limits: daily(9) });
    for (const network of ["2001:db8:0:1::/64", "192.0.2.7"]) {
      await node.send("PUT", "/v1/policies/nets/overrides", { network, action: "deny" });
    }
    const addresses = ["2001:db8:0:1::5", "2001:db8:0:2::5", "::ffff:192.0.2.7", "::ffff:192.0.2.8"];
    for (const [options, first] of [[{}, 429], [{ ipv6Subnet: 56 }, 200]]) {
      const app = express().set("trust proxy", "loopback").use(expressRateLimit(withPolicy(client, "nets", options)));
      const get = await serve(t, app.use((_, response) => response.end()));
      const all = await statuses(get, ...addresses.map((address) => ({ "X-Forwarded-For": address })));
      assert.deepEqual(all, [first, 200, 429, 200]);
    }
  });

  test("express-rate-limit refunds failed requests, but not denied ones", async (t) => {
    await node.send("PUT", "/v1/policies/skip", { limits: daily(1) });
    const client = quiet([node.url]);
    const refund = t.mock.method(client, "refund");
    const get = await serveExpress(t, expressRateLimit(withPolicy(client, "skip", { skipFailedRequests: true })));
    assert.equal((await get({}, "/fail")).status, 500);
    await eventually(async () => assert.equal((await client.peek("skip", "127.0.0.1")).remaining, 1));
    assert.deepEqual(await statuses(get, {}, {}, {}), [200, 429, 429]);
    assert.equal(refund.mock.callCount(), 1);
  });

  test("express-rate-limit doesn't refund a good answer because its caller hangs up", async (t) => {
    await node.send("PUT", "/v1/policies/stream", { limits: daily(1) });
    const client = quiet([node.url]);
    const refund = t.mock.method(client, "refund");
    const options = { skipFailedRequests: true, skipSuccessfulRequests: true };
    let closed;
    const app = express().use(expressRateLimit(withPolicy(client, "stream", options))).use((request, response) => {
      closed = once(response, "close");
      response.write("all but the end");
    });
    const get = await serve(t, app);
    await (await get()).body.cancel();
    await closed;
    assert.equal((await get()).status, 429);
    assert.equal(refund.mock.callCount(), 0);
  });

  test("express-rate-limit refunds a take that only a shadow limit would have denied", async (t) => {
    const limits = [{ name: "real", rate: 5, per: "24h" }, { name: "new", rate: 1, per: "24h", enforcement: "shadow" }];
    await node.send("PUT", "/v1/policies/trial", { limits });
    await client.take("trial", "127.0.0.1");
    assert.equal((await client.take("trial", "127.0.0.1")).shadowedBy, "new");
    const get = await serveExpress(t, expressRateLimit(withPolicy(client, "trial", { skipFailedRequests: true })));
    assert.equal((await get({}, "/fail")).status, 500);
    const left = async () => (await client.peek("trial", "127.0.0.1")).limits.map((limit) => limit.remaining);
    await eventually(async () => assert.deepEqual(await left(), [3, 0]));
  });

  test("express-rate-limit takes back the usage of a shadowed request, and keeps usage in a reset", async (t) => {
    const limits = [{ algorithm: "fixed_window", rate: 1, per: "month", keep: 1 }];
    await node.send("PUT", "/v1/policies/billed", { limits, enforcement: "shadow" });
    const client = quiet([node.url]);
    const refund = t.mock.method(client, "refund");
    const limiter = expressRateLimit(withPolicy(client, "billed", { skipFailedRequests: true }));
    const get = await serveExpress(t, limiter);
    assert.deepEqual([(await get()).status, (await get({}, "/fail")).status], [200, 500]);
    assert.equal((await eventually(() => refund.mock.calls[0].result)).remaining, 0);
    await limiter.resetKey("127.0.0.1");
    assert.equal((await client.usage("billed")).usage[0].used, 1);
  });

  test("express-rate-limit denies a blocked key", async (t) => {
    await node.send("PUT", "/v1/policies/block", { limits: daily(2), block_for: "48h" });
    const limiter = expressRateLimit(withPolicy(client, "block"));
    const get = await serveExpress(t, limiter);
    assert.deepEqual(await statuses(get, {}, {}, {}, {}), [200, 200, 429, 429]);
    assert.ok(Number((await get()).headers.get("Retry-After")) > 170_000);
    assert.equal((await limiter.getKey("127.0.0.1")).totalHits, 2);
  });

  const window = { name: "short", algorithm: "fixed_window", rate: 3, per: "2s" };
  const day = { name: "day", rate: 9, per: "24h" };
  for (const [policy, limits] of Object.entries({ window: [window], mixed: [window, day] })) {
    test(`express-rate-limit refunds no window that has ended: ${policy}`, async (t) => {
      await node.send("PUT", `/v1/policies/${policy}`, { limits });
      const client = quiet([node.url]);
      const refund = t.mock.method(client, "refund");
      const requestWasSuccessful = t.mock.fn(() => true);
      const options = { skipSuccessfulRequests: true, requestWasSuccessful, keyGenerator: () => "k" };
      const app = express().use(expressRateLimit(withPolicy(client, policy, options)), async (_, response) => {
        // This take fits only into the next window, and uses it up.
        await eventually(async () => assert.ok((await client.take(policy, "k", { cost: 3 })).allowed));
        response.end();
      });
      assert.equal((await (await serve(t, app))()).status, 200);
      await eventually(() => assert.equal(requestWasSuccessful.mock.callCount(), 1));
      const refunds = await Promise.all(refund.mock.calls.map((call) => call.result));
      if (policy === "window") return assert.deepEqual(refunds, []);
      const [short, day] = refunds[0].limits;
      assert.notEqual(short.remaining, 1); // 0, or 3 if yet another window has begun
      assert.equal(day.remaining, 6);
    });
  }

  test("express-rate-limit stops retrying a refund when the window ends", async (t) => {
    await node.send("PUT", "/v1/policies/outage", { limits: [{ algorithm: "sliding_window", rate: 1, per: "1h" }] });
    const client = quiet([node.url]);
    const refund = t.mock.method(client, "refund");
    await (await serveExpress(t, expressRateLimit(withPolicy(client, "outage", { skipSuccessfulRequests: true }))))();
    const { withinMs } = await eventually(() => refund.mock.calls[0].arguments[2]);
    assert.ok(withinMs > 3_000_000 && withinMs < 4_000_000, `${withinMs} ms`);
    await refund.mock.calls[0].result;
  });

  test("express-rate-limit shows no limit while it fails open", async (t) => {
    const client = quiet(unreachable, { timeoutMs: 100, onUnavailable: "open" });
    const response = await (await serveExpress(t, expressRateLimit(withPolicy(client, "any"))))();
    assert.deepEqual([response.status, response.headers.get("X-RateLimit-Limit")], [200, null]);
  });
});
