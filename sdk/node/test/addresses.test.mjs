// The default key is the client's address, or the request fails.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { createServer, get } from "node:http";
import { connect } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { test } from "node:test";
import { getRequestListener } from "@hono/node-server";
import express from "express";
import { rateLimit as expressRateLimit } from "express-rate-limit";
import Fastify from "fastify";
import { Hono } from "hono";
import { clientAddress } from "rlstore";
import { rateLimit as forExpress } from "rlstore/express";
import { withPolicy } from "rlstore/express-rate-limit";
import { rateLimit as forFastify } from "rlstore/fastify";
import { rateLimit as forFetch } from "rlstore/fetch";
import { rateLimit as forHono } from "rlstore/hono";
import { frameworks, header } from "./frameworks.mjs";
import { listen } from "./node.mjs";
import { gate, serve } from "./serve.mjs";

const ok = () => ({ status: 200, body: "hello" });
const end = (request, response) => response.end();
const from = (hops) => ({ "X-Forwarded-For": hops });

/** Returns a client that allows everything, and records the keys of its takes and its errors. */
function recorder() {
  const keys = [];
  const errors = [];
  async function take(policy, key) {
    keys.push(key);
    return { allowed: true, headers: {}, limit: 9, remaining: 8, resetAfterMs: 1000, limits: [] };
  }
  return { keys, errors, take, onError: (error) => errors.push(error) };
}

function withStore(trust, client, options) {
  const limiter = expressRateLimit(withPolicy(client, "api", { validate: false, ...options }));
  return express().set("env", "test").set("trust proxy", trust).use(limiter, end, (error, request, response, next) => {
    client.onError(error);
    next(error);
  });
}

const trusting = {
  express: (trust, client, key) =>
    express().set("trust proxy", trust).use(forExpress(client, { policy: "api", key }), end),
  async fastify(trustProxy, client, key) {
    const app = Fastify({ trustProxy }).addHook("onRequest", forFastify(client, { policy: "api", key }));
    return (await app.get("/", () => "hello").ready()).routing;
  },
  "express-rate-limit": (trust, client, keyGenerator) => withStore(trust, client, { keyGenerator }),
};

async function serveOnUnixSocket(t, listener) {
  const socketPath = join(tmpdir(), `rlstore-${randomUUID()}.sock`);
  const server = createServer(listener).listen(socketPath);
  t.after(() => server.close().closeAllConnections());
  await once(server, "listening");
  return async (headers) => (await once(get({ socketPath, headers }), "response"))[0].resume().statusCode;
}

for (const name of ["express", "fastify", "nest-express", "nest-fastify"]) {
  test(`${name}: only requests that would share a proxy's bucket fail`, async (t) => {
    const client = recorder();
    const app = await serve(t, await frameworks[name].build(client, [{ policy: "api", key: header("user") }], ok));
    for (const [want, headers] of [
      [500, from("192.0.2.7")],
      [200, {}],
      [200, { ...from("192.0.2.7"), user: "ann" }],
      [200, from("192.0.2.7, 127.0.0.1")],
      [500, from("192.0.2.8")],
    ]) assert.equal((await app.get(headers)).status, want, JSON.stringify(headers));
    assert.deepEqual(client.keys, ["127.0.0.1", "ann", "127.0.0.1"]);
    assert.deepEqual(client.errors.map(({ code }) => code), ["untrusted-proxy", "untrusted-proxy"]);
  });

  test(`${name}: each user behind a Unix socket has a bucket`, async (t) => {
    t.mock.method(process, "emitWarning", () => {});
    const client = recorder();
    const status = await serveOnUnixSocket(t, await frameworks[name].build(client, [{ policy: "api" }], ok));
    for (const headers of [from("192.0.2.1"), from("192.0.2.1, 192.0.2.2"), {}]) {
      assert.equal(await status(headers), 200);
    }
    assert.deepEqual(client.keys, ["192.0.2.1", "192.0.2.2", "unknown"]);
  });
}

for (const [name, build] of Object.entries(trusting)) {
  test(`${name}: the default key needs the right proxies, and an explicit key doesn't`, async (t) => {
    for (const [want, trust, key] of [
      ["permissive-trust-proxy", true],
      ["permissive-trust-proxy", () => true],
      ["untrusted-proxy", false],
      ["untrusted-proxy", "10.0.0.0/8"],
      ["203.0.113.9", true, (request) => request.ip],
      ["127.0.0.1", false, (request) => request.ip],
      ["203.0.113.9", "127.0.0.0/8"],
      ["203.0.113.9", (address, hop) => hop < 3],
      ["203.0.113.9", (address) => address === "127.0.0.1" || assert.fail("an unknown proxy")],
    ]) {
      const client = recorder();
      const app = await serve(t, await build(trust, client, key));
      const { status } = await app.get(from("203.0.113.9"));
      const got = [...client.keys, ...client.errors.map(({ code }) => code)];
      assert.deepEqual([status, got], [want.endsWith("proxy") ? 500 : 200, [want]], String(trust));
      for (const { message } of client.errors) assert.match(message, /set "trust proxy" in Express or trustProxy/);
      assert.equal((await app.get()).status, 200, "a health check");
    }
  });

  test(`${name}: a Unix socket is one more trusted proxy`, async (t) => {
    for (const [want, trust] of [[["10.0.0.1"], false], [["192.0.2.2"], "10.0.0.0/8"], [[], true]]) {
      const client = recorder();
      const status = await serveOnUnixSocket(t, await build(trust, client));
      assert.equal(await status(from("192.0.2.1, 192.0.2.2, 10.0.0.1")), trust === true ? 500 : 200);
      assert.deepEqual(client.keys, want);
    }
  });
}

test("express-rate-limit checks the proxies with ipv6Subnet, but not for skipped requests", async (t) => {
  const listener = withStore(false, recorder(), { ipv6Subnet: 56, skip: header("skip") });
  const app = await serve(t, listener);
  assert.equal((await app.get(from("192.0.2.1"))).status, 500);
  assert.equal((await app.get({ ...from("192.0.2.1"), skip: "yes" })).status, 200);
  assert.equal(await (await serveOnUnixSocket(t, listener))(from("192.0.2.1")), 500);
});

test("express-rate-limit options beside withPolicy neither trigger nor disable the proxy check", async (t) => {
  const never = () => false;
  for (const [want, keys, before, after] of [
    [200, ["ann"], {}, { keyGenerator: () => "ann" }],
    [500, [], {}, { skip: never }],
    [200, [], { skip: () => true }, {}],
  ]) {
    const client = recorder();
    const limiter = expressRateLimit({ ...before, ...withPolicy(client, "api"), ...after });
    const app = await serve(t, express().set("env", "test").use(limiter, end));
    assert.deepEqual([(await app.get(from("192.0.2.1"))).status, client.keys], [want, keys]);
  }
});

test("express-rate-limit reports no misconfiguration in withPolicy's options", (t) => {
  const errors = t.mock.method(console, "error", () => {});
  expressRateLimit(withPolicy(recorder(), "api"));
  assert.deepEqual(errors.mock.calls, []);
});

test("hono: only requests that would share a proxy's bucket fail", async (t) => {
  const client = recorder();
  const address = (c) => c.req.header("X-Real-IP") ?? c.env.incoming.socket.remoteAddress;
  const hono = new Hono().use(forHono(client, { policy: "api", key: (c) => c.req.header("user"), address }));
  hono.get("/", (c) => c.text("hello"));
  const app = await serve(t, getRequestListener(hono.fetch, { overrideGlobalObjects: false }));
  for (const [want, headers] of [
    [500, from("192.0.2.7")],
    [200, {}],
    [200, { ...from("192.0.2.7"), user: "ann" }],
    [200, { ...from("192.0.2.7"), "X-Real-IP": "10.0.0.7" }],
  ]) assert.equal((await app.get(headers)).status, want, JSON.stringify(headers));
  assert.deepEqual(client.keys, ["127.0.0.1", "ann", "10.0.0.7"]);
  assert.match(client.errors[0].message, /clientAddress/);
});

test("only a private or loopback peer is taken for a proxy", async () => {
  const app = Fastify().addHook("onRequest", forFastify(recorder(), { policy: "api" })).get("/", () => "hello");
  const peers = { 500: ["172.31.0.1", "::1", "::6", "fd00::1", "::ffff:10.0.0.1"], 200: ["172.32.0.1", "2001:db8::1"] };
  for (const [want, addresses] of Object.entries(peers)) {
    for (const remoteAddress of addresses) {
      const { statusCode } = await app.inject({ url: "/", remoteAddress, headers: from("192.0.2.7") });
      assert.equal(statusCode, Number(want), remoteAddress);
    }
  }
});

test("an address function may return any one address, but no list", async (t) => {
  const warn = t.mock.method(process, "emitWarning", () => {});
  const client = recorder();
  for (const [want, address] of [[200, "10.0.0.1"], [500, "192.0.2.1, 10.0.0.1"]]) {
    const handler = forFetch(client, { policy: "api", address: () => address }, () => new Response());
    assert.equal((await handler(new Request("http://localhost", { headers: from("192.0.2.7") }))).status, want);
  }
  assert.deepEqual([client.keys, client.errors.length, warn.mock.callCount()], [["10.0.0.1"], 1, 0]);
  assert.match(client.errors[0].message, /clientAddress/);
});

/** Sends a request with forged headers and hangs up. `listener` gets the request only after that. */
async function sendAndHangUp(t, listener) {
  const handled = gate();
  const server = createServer((request, response) => {
    request.socket.once("close", () => handled.open(listener(request, response)));
  });
  t.after(() => server.close());
  const [host, port] = (await listen(server)).split(":");
  const forged = "X-Forwarded-For: 192.0.2.1\r\nCF-Connecting-IP: 192.0.2.1";
  connect(port, host).end(`GET / HTTP/1.1\r\nHost: a\r\n${forged}\r\n\r\n`);
  return handled;
}

const behindCdn = (peer, { headers }) => clientAddress(peer, headers["cf-connecting-ip"], ["10.0.0.0/8"]);

test("clientAddress trusts a Unix socket, but not a TCP peer that has hung up", async (t) => {
  const keys = [];
  const record = (request, response) => response.end(void keys.push(behindCdn(request.socket, request)));
  await (await serveOnUnixSocket(t, record))({ "CF-Connecting-IP": "192.0.2.1" });
  await (await serve(t, record)).get({ "CF-Connecting-IP": "192.0.2.1" });
  await sendAndHangUp(t, record);
  assert.deepEqual(keys, ["192.0.2.1", "127.0.0.1", undefined]);
});

test("middleware never charges the forged address of a TCP peer that has hung up", async (t) => {
  const client = recorder();
  const byPeer = (request) => behindCdn(request.socket.remoteAddress, request);
  for (const key of [undefined, byPeer, (request) => behindCdn(request.socket, request)]) {
    const done = gate();
    const app = express().use(forExpress(client, { policy: "api", key }), end);
    await sendAndHangUp(t, (request, response) => app(request, Object.assign(response, {
      end: () => done.open(response.statusCode),
    })));
    assert.equal(await done, 499);
  }
  const done = gate();
  const app = new Hono().use((c, next) => next().then(() => done.open(c.res.status)));
  app.use(forHono(client, { policy: "api", address: (c) => byPeer(c.env.incoming) }));
  await sendAndHangUp(t, getRequestListener(app.fetch, { overrideGlobalObjects: false }));
  assert.deepEqual([await done, client.keys], [499, []]);
});
