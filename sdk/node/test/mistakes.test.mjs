// Natural programs get the right bill and limit, or an error that names the fix.
import assert from "node:assert/strict";
import { createHash, randomUUID } from "node:crypto";
import { once } from "node:events";
import { connect } from "node:http2";
import { text } from "node:stream/consumers";
import { pipeline } from "node:stream/promises";
import { after, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import express from "express";
import { rateLimit as expressRateLimit } from "express-rate-limit";
import Fastify from "fastify";
import { Client, hashed } from "rlstore";
import { rateLimit as forExpress } from "rlstore/express";
import { withPolicy } from "rlstore/express-rate-limit";
import { rateLimit as forFastify } from "rlstore/fastify";
import { rateLimit as forFetch } from "rlstore/fetch";
import { rateLimit as forHono } from "rlstore/hono";
import { rateLimit as forNest } from "rlstore/nestjs";
import { frameworks, header } from "./frameworks.mjs";
import { startNode } from "./node.mjs";
import { gate, serve } from "./serve.mjs";

const node = await startNode();
const { client } = node;
after(() => node.stop());
const month = { name: "month", algorithm: "fixed_window", rate: 1000, per: "month", keep: 1 };
const daily = { limits: [{ rate: 1000, per: "24h" }] };
const plans = { pro: [{ name: "month", rate: 5000 }], basic: [{ name: "month", rate: 2000 }] };
await node.send("PUT", "/v1/policies/api", { limits: [{ ...month, credits: true }], plans });

const ok = () => ({ status: 200, body: "hello" });
const used = async (key, policy = "api") => (await client.peek(policy, key)).limits[0].used;

async function newPolicy(document) {
  const name = randomUUID();
  await node.send("PUT", `/v1/policies/${name}`, document);
  return name;
}

function reportingClient(t) {
  const errors = [];
  const own = new Client({ endpoints: [node.url], timeoutMs: 30_000, onError: (error) => errors.push(error) });
  t.after(() => own.close());
  return Object.assign(own, { errors });
}

test("a number in place of the options is the cost", async () => {
  await client.take("api", "number", 50);
  await client.refund("api", "number", 20);
  await client.withReservation("api", "number", 400, () => {});
  assert.equal(await used("number"), 430);
});

test("a misspelled option is an error that names the right one, and changes nothing", async () => {
  for (const [message, call] of [
    [/"ttl"; use ttlMs/, () => client.ban("api", "typo", { ttl: 3600 })],
    [/"ttl_seconds"; use ttlMs/, () => client.setPlan("api", "typo", "pro", { ttl_seconds: 3600 })],
    [/use keepUsage/, () => client.reset("api", "typo", { keep_usage: true })],
    [/use requestId/, () => client.take("api", "typo", { request_id: "order-7" })],
    [/use requestId/, () => client.takeBatch([{ policy: "api", key: "typo", requestID: "order-7" }])],
    [/its options are atomic/, () => client.takeBatch([{ policy: "api", key: "typo" }], { atomc: true })],
    [/use timeoutMs/, async () => new Client({ endpoints: [node.url], timeout: 1 })],
    [/use key$/, async () => forExpress(client, { policy: "api", keyGenerator: () => "k" })],
    [/no option "max"/, async () => forHono(client, { policy: "api", key: () => "k", max: 5 })],
  ]) await assert.rejects(call, { name: "TypeError", message });
  const also = [{ policy: "api", key: "{typo}", cost: 5 }];
  await assert.rejects(client.take("api", "typo", { also }), /also\[0\] can't have its own cost/);
  const { source, remaining } = await client.peek("api", "typo");
  assert.deepEqual([source, remaining, await client.getPlan("api", "typo")], ["store", 1000, undefined]);
});

test("every call rejects unknown options, and options that aren't an object", async () => {
  const ofKey = "take peek refund reset pause unblock ban addCredits withReservation withPermit".split(" ");
  for (const value of [{ nonsense: 1 }, "50", true, new Date(), Promise.resolve({})]) {
    await Promise.all([
      ...ofKey.map((name) => client[name]("api", "k", value)),
      ...["usage", "setOverride", "removeOverride"].map((name) => client[name]("api", value)),
      client.setPlan("api", "k", "pro", value),
      client.takeBatch([], value),
      client.events(value).next(),
    ].map((call) => assert.rejects(call, { name: "TypeError", message: /its options are/ })));
  }
  await assert.rejects(client.ban("api", "k", 3600), /ban needs an object/);
});

test("the results of other calls are valid options", async () => {
  const trial = await client.setPlan("api", "results", "pro", { ttlMs: 3_600_000, then: "basic" });
  const copy = await client.setOverride("api", { ...JSON.parse(JSON.stringify(trial)), key: "copy" });
  for (const { expiresInMs, next } of [copy, await client.setPlan("api", "second-copy", "pro", trial)]) {
    assert.deepEqual([expiresInMs <= 3_600_000, next?.plan], [true, "basic"]);
  }
  const ban = await client.ban("api", "banned", { until: new Date(Date.now() + 60_000) });
  assert.ok((await client.ban("api", "also-banned", ban)).expiresInMs <= 61_000);
  await assert.rejects(client.setOverride("api", { ...trial, ttl: 60 }), /use ttlMs/);
  await client.removeOverride("api", trial);
  await client.refund("api", "results", await client.take("api", "results", 7));
  await client.refund("api", "results", await client.withReservation("api", "results", 1, (r) => r.commit(9)));
  assert.equal(await used("results"), 0);
  const grant = await client.addCredits("api", "results", { id: "x", amount: 5 });
  assert.equal((await client.addCredits("api", "results", grant)).balance, 5);
  const { budgets } = await client.peek("api", "{r}a", { also: [{ policy: "api", key: "{r}b" }] });
  assert.deepEqual((await client.takeBatch(budgets)).map(({ allowed }) => allowed), [true, true]);
});

test("a refundIf that expects a request or a response is an error at setup", () => {
  const adapters = [forExpress, forFastify, forFetch, forHono, forNest];
  const setUp = (rateLimit, refundIf) => rateLimit(client, { policy: "api", key: () => "k", refundIf });
  for (const refundIf of [
    (req, res) => res.statusCode < 400,
    async (_, reply) => reply.raw.statusCode < 400,
    function wasSuccessful(request, out) { return out.statusCode < 400; },
    (a, b) => b.statusCode < 400,
    (a, { statusCode }) => statusCode < 400,
    (status, res) => res.statusCode < 400,
    response => response.ok,
  ]) for (const each of adapters) assert.throws(() => setUp(each, refundIf), /\(status\) => status < 400/, refundIf);
  for (const refundIf of [
    (status, req) => req.res.statusCode >= 500,
    (status, res) => status >= 500 && res.ok,
    (requestStatus) => requestStatus >= 500,
    status => Math.max(status, 0) >= 500,
  ]) setUp(forExpress, refundIf);
});

test("a limit in express-rate-limit's options is an error", async (t) => {
  for (const name of ["limit", "max", "windowMs"]) {
    assert.throws(() => withPolicy(client, "api", { [name]: 2 }), new RegExp(`policy "api".* remove ${name}`));
  }
  const limiter = expressRateLimit({ ...withPolicy(client, "api"), limit: 5000 });
  const { status, body } = await (await serve(t, express().set("env", "test").use(limiter))).get();
  assert.deepEqual([status, /remove limit/.test(body)], [500, true]);
});

test("passOnStoreError doesn't turn a limit in express-rate-limit's options into no limit", async (t) => {
  const own = reportingClient(t);
  const limiter = expressRateLimit({ ...withPolicy(own, "api"), limit: 5000, passOnStoreError: true });
  const app = await serve(t, express().use(limiter, (request, response) => response.end()));
  assert.equal((await app.get()).status, 429);
  assert.match(own.errors[0].message, /remove limit/);
});

for (const [name, { build }] of Object.entries(frameworks)) {
  test(`${name}: an address isn't billed in place of a missing key`, async (t) => {
    const running = { name: "running", algorithm: "concurrency", max: 1 };
    for (const permit of [false, true]) {
      const policy = await newPolicy({ limits: permit ? [month, running] : [month] });
      const own = reportingClient(t);
      const app = await serve(t, await build(own, [{ policy, permit, key: header("user") }], ok));
      for (const [want, headers] of [[400, {}], [400, {}], [200, { user: "ann" }]]) {
        assert.equal((await app.get(headers)).status, want);
      }
      assert.deepEqual([await used("127.0.0.1", policy), await used("ann", policy)], [0, 1]);
      assert.deepEqual(own.errors.map(({ code }) => code), ["key-required", "key-required"]);
      assert.match(own.errors[0].message, /anonymous/);
    }
  });
}

test("other fallbacks to the address are served", async (t) => {
  const own = reportingClient(t);
  const status = async (options) => {
    const handler = forFetch(own, { address: () => "192.0.2.1", key: () => null, ...options }, () => new Response());
    return (await handler(new Request("http://localhost"))).status;
  };
  const policy = await newPolicy({ limits: [month] });
  assert.equal(await status({ policy, key: undefined }), 200, "no key function");
  assert.equal(await status({ policy: await newPolicy(daily) }), 200, "not billed");
  const also = [{ policy, key: "{192.0.2.1}" }];
  assert.equal(await status({ policy: await newPolicy(daily), also }), 200, "only another budget is billed");
  assert.equal(await status({ policy }), 400);
  await node.send("PUT", `/v1/policies/${policy}`, { limits: [month], anonymous: daily });
  assert.equal(await status({ policy }), 200, "with anonymous limits");
});

test("a key or cost that reads an unparsed body is an error", async (t) => {
  const policy = await newPolicy(daily);
  const own = reportingClient(t);
  const inFastify = (hook) => async (options) => {
    const app = Fastify().addHook(hook, forFastify(own, options)).post("/", ({ body }) => body);
    return (await app.ready()).routing;
  };
  const echo = (request, response) => response.json(request.body);
  const early = [inFastify("onRequest"), (options) => express().use(forExpress(own, options), express.json(), echo)];
  const late = [inFastify("preHandler"), (options) => express().use(express.json(), forExpress(own, options), echo)];
  for (const [builds, want, options, body = '{"email":"ann","n":2}'] of [
    [early, 500, { key: (request) => request.body?.email }],
    [early, 500, { key: async (request) => sleep(1).then(() => `login:${request.body?.email}`) }],
    [early, 500, { cost: (request) => request.body?.n ?? 1 }],
    [early, 200, { key: (request) => request.body?.token ?? request.headers.host }],
    [early, 200, { key: (request) => request.user?.id }],
    [late, 200, { key: (request) => request.body?.email, cost: (request) => request.body.n }],
    [late, 200, { key: (request) => request.body?.email }, "{}"],
  ]) {
    for (const build of builds) {
      const { url } = await serve(t, await build({ policy, ...options }));
      const response = await fetch(url, { method: "POST", headers: { "Content-Type": "application/json" }, body });
      assert.equal(response.status, want, String(Object.values(options)));
      if (want === 200) assert.equal(await response.text(), body);
      else assert.match(own.errors.pop().message, /preHandler in Fastify, or after the body parser in Express/);
    }
  }
});

test("a key or cost may read a body that no parser will provide", async (t) => {
  const own = reportingClient(t);
  const options = { policy: await newPolicy(daily), cost: (request) => request.body?.items?.length ?? 1 };
  const inFastify = async (hook) => {
    const app = Fastify().addHook(hook, forFastify(own, options));
    app.removeAllContentTypeParsers();
    app.addContentTypeParser("*", (request, payload, done) => done()); // leaves the stream to the handler
    return (await app.all("/", (request) => text(request.raw)).ready()).routing;
  };
  const inExpress = express().use(forExpress(own, options), (request, response) => request.pipe(response));
  const early = [inExpress, await inFastify("onRequest"), await inFastify("preParsing")];
  const late = await inFastify("preHandler");
  for (const [ifEarly, type, body] of [
    [200, "application/json"],
    [200, "application/x-www-form-urlencoded"],
    [200, "application/x-ndjson", "{}\n{}\n"],
    [200, 'multipart/related; type="application/json"', "--"],
    [200, "application/jsonl", "{}\n{}\n"],
    [500, "Application/JSON; charset=utf-8", "{}"],
    [500, "application/vnd.api+json", "{}"],
    [500, "application/x-amz-json-1.1", "{}"],
    [500, "application/x-www-form-urlencoded", "a=1"],
  ]) {
    for (const listener of [...early, late]) {
      const { url } = await serve(t, listener);
      const request = body ? { method: "POST", body: new Blob([body]).stream(), duplex: "half" } : { method: "DELETE" };
      const response = await fetch(url, { ...request, headers: { "Content-Type": type } });
      assert.equal(response.status, listener === late ? 200 : ifEarly, `${request.method} ${type}`);
      if (response.ok) assert.equal(await response.text(), body ?? "");
    }
  }
});

test("an unparsed body without a length is an error in HTTP/2", async (t) => {
  const limit = forFastify(reportingClient(t), { policy: await newPolicy(daily), key: ({ body }) => body?.email });
  const app = Fastify({ http2: true }).post("/", { onRequest: limit }, () => "hello");
  const session = connect(await app.listen({ host: "127.0.0.1", port: 0 }));
  t.after(() => (session.destroy(), app.close()));
  const request = session.request({ ":method": "POST", "content-type": "application/json" }).end("{}");
  assert.equal((await once(request, "response"))[0][":status"], 500);
});

test("a customer who hangs up on a stream pays the estimate", async (t) => {
  const settled = gate();
  const app = await serve(t, (request, response) => {
    async function* model() {
      yield "the whole answer";
      while (!response.destroyed) await sleep(5);
      yield "[DONE]";
    }
    client.withReservation("api", "stream", { cost: 900 }, () => pipeline(model(), response)).catch(settled.open);
  });
  await (await fetch(app.url)).body.cancel();
  await settled;
  assert.equal(await used("stream"), 900);
});

test("a customer who hangs up on a hijacked Fastify reply pays the estimate", async (t) => {
  const settled = gate();
  const app = Fastify({ forceCloseConnections: true }).get("/", (request, reply) => {
    async function* model() {
      yield "the whole answer";
      while (!reply.raw.destroyed) await sleep(5);
      yield "[DONE]";
    }
    reply.hijack();
    client.withReservation("api", "hijack", { cost: 900 }, () => pipeline(model(), reply.raw)).catch(settled.open);
  });
  t.after(() => app.close());
  await (await fetch(await app.listen({ host: "127.0.0.1", port: 0 }))).body.cancel();
  await settled;
  assert.equal(await used("hijack"), 900);
});

test("an abort keeps the estimate and other errors refund it, unless onFailure is set", async () => {
  const aborted = () => sleep(1000, 0, { signal: AbortSignal.abort() });
  const failed = () => Promise.reject(new Error("the model has failed"));
  const left = new AbortController();
  for (const [want, work, options] of [
    [9, aborted],
    [9, () => Promise.reject(new (class APIUserAbortError extends Error {})())],
    [9, ({ signal }) => (left.abort("the caller has left"), signal.throwIfAborted()), { signal: left.signal }],
    [0, aborted, { onFailure: "cancel" }],
    [0, () => sleep(1000, 0, { signal: AbortSignal.timeout(1) })],
    [0, () => Promise.reject(null)],
    [0, failed],
    [9, failed, { onFailure: "commit" }],
  ]) {
    const key = randomUUID();
    await assert.rejects(client.withReservation("api", key, { cost: 9, ...options }, work));
    assert.equal(await used(key), want, String(work));
  }
  await assert.rejects(client.withReservation("api", "k", { onFailure: "keep" }, failed), /onFailure must be/);
});

test("all spellings of an authorization scheme hash like the usual one", () => {
  const sha = (text) => createHash("sha256").update(text).digest("hex").slice(0, 32);
  for (const each of ["Bearer k", "bearer k", "BEARER \t k"]) assert.equal(hashed(each), sha("Bearer k"));
  assert.equal(hashed("basic\tk"), sha("Basic k"));
  for (const each of ["bearerk", " bearer k", "Bearer K ", "token  k"]) assert.equal(hashed(each), sha(each));
});
