// Hono's server builds a real Request or Response only on demand, and each costs more than a take.
import assert from "node:assert/strict";
import { test } from "node:test";
import { getRequestListener } from "@hono/node-server";
import { Hono } from "hono";
import { rateLimit } from "rlstore/hono";
import { gate, serve } from "./serve.mjs";

const HEADERS = { "RateLimit": '"default";r=1', "X-RateLimit-Limit": "2", "X-RateLimit-Remaining": "1" };
const allow = async () => ({ allowed: true, headers: { ...HEADERS } });
const limit = (policy, take = allow) => rateLimit({ take }, { policy, key: () => "k" });
const start = (t, app) => serve(t, getRequestListener(app.fetch));

test("an allowed request doesn't need its signal", async (t) => {
  const signal = t.mock.fn();
  const outer = (c, next) => (Object.defineProperty(c.req.raw, "signal", { get: signal }), next());
  const app = await start(t, new Hono().use(outer, limit("a"), limit("b")).get("/", (c) => c.json(1)));
  const { headers } = await app.get();
  assert.equal(headers.get("RateLimit"), '"default";r=1, "b/default";r=1');
  assert.equal(signal.mock.callCount(), 0);
});

test("a text doesn't become a stream, and a shared response keeps no visitor's headers", async (t) => {
  const listener = getRequestListener((...args) => app.fetch(...args)); // replaces the global Response
  const shared = new Response("hello");
  const body = t.mock.fn(() => new Blob(["hello"]).stream());
  Object.defineProperty(shared, "body", { get: body });
  const app = new Hono().use(limit("a")).get("/", () => shared);
  const { get } = await serve(t, listener);
  for (let i = 0; i < 2; i++) {
    const response = await get();
    assert.deepEqual([response.body, response.headers.get("RateLimit")], ["hello", HEADERS.RateLimit]);
  }
  assert.deepEqual([body.mock.callCount(), shared.headers.get("RateLimit")], [0, null]);
});

test("outer middleware sees the whole response, with our headers", async (t) => {
  let seen;
  const outer = async (c, next) => {
    await next();
    c.res.headers.set("Outer", c.res.headers.get("RateLimit"));
    const { status, statusText, headers } = c.res;
    seen = [status, statusText, headers.get("Outer"), headers.getSetCookie(), await c.res.clone().text()];
  };
  const handle = () => {
    const response = new Response("hello", { status: 201, statusText: "Made", headers: { "Set-Cookie": "a=1" } });
    response.headers.append("Set-Cookie", "b=2");
    return response;
  };
  const app = await start(t, new Hono().use(outer, limit("a")).get("/", handle));
  assert.equal((await app.get()).headers.get("RateLimit"), HEADERS.RateLimit);
  assert.deepEqual(seen, [201, "Made", HEADERS.RateLimit, ["a=1", "b=2"], "hello"]);
});

test("a cache behind the limit doesn't store a visitor's headers", async (t) => {
  const stored = [];
  const cache = (c, next) => next().then(() => void stored.push(c.res.clone()));
  const app = await start(t, new Hono().use(limit("a"), cache).get("/", (c) => c.json(1)));
  assert.equal((await app.get()).headers.get("RateLimit"), HEADERS.RateLimit);
  assert.deepEqual(stored.map(({ headers }) => headers.get("RateLimit")), [null]);
});

test("the headers are sent once, however the response is made", async (t) => {
  const shared = new Response(null, { status: 204 });
  const theirs = { "RateLimit": '"theirs";r=9', "X-RateLimit-Limit": "20" };
  const app = await start(t, new Hono()
    .use(async (c, next) => {
      if (c.req.path === "/earlier") c.header("RateLimit", theirs.RateLimit);
      await next();
      c.header("Late", "it copies the response");
    }, limit("a"))
    .get("/shared", () => shared)
    .get("/replaced", (c) => c.text("ok", 200, theirs))
    .get("/proxied", () => new Response("ok", { headers: theirs }))
    .get("/*", (c) => c.text("ok")));
  for (const path of ["/", "/shared", "/shared", "/earlier", "/replaced", "/proxied"]) {
    const { headers } = await app.get({}, path);
    const want = ["/", "/shared"].includes(path) ? HEADERS.RateLimit : `${theirs.RateLimit}, ${HEADERS.RateLimit}`;
    assert.deepEqual([headers.get("RateLimit"), headers.get("X-RateLimit-Limit")], [want, "2"], path);
  }
});

test("a handler's signal reports a hang-up during the take", async (t) => {
  const [hasLeft, isAborted] = [gate(), gate()];
  const handle = (c) => (isAborted.open(c.req.raw.signal.aborted), c.text("ok"));
  const app = await start(t, new Hono().get("/", limit("a", () => hasLeft.then(allow)), handle));
  const hangUp = await app.start();
  await hangUp();
  hasLeft.open();
  assert.equal(await isAborted, true);
});
