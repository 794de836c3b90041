// The manual's recipes for logins, timeouts, health checks and client addresses.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { after, test } from "node:test";
import { setTimeout as delay } from "node:timers/promises";
import { getRequestListener } from "@hono/node-server";
import express from "express";
import Fastify from "fastify";
import { Hono } from "hono";
import { clientAddress } from "rlstore";
import { rateLimit as forExpress } from "rlstore/express";
import { rateLimit as forFastify } from "rlstore/fastify";
import { rateLimit as forFetch } from "rlstore/fetch";
import { rateLimit as forHono } from "rlstore/hono";
import { rateLimit as forNest } from "rlstore/nestjs";
import { frameworks, header } from "./frameworks.mjs";
import { eventually, startNode } from "./node.mjs";
import { blockWith } from "./readme.mjs";
import { gate, serve } from "./serve.mjs";

const node = await startNode();
after(() => node.stop());
await node.send("PUT", "/v1/policies/api", { limits: [{ rate: 3, per: "24h" }] });

const allowAll = { take: async () => ({ allowed: true, headers: {} }) };

function newLimit(refundIf) {
  const key = randomUUID();
  return { policy: "api", key: () => key, refundIf };
}

for (const [name, framework] of Object.entries(frameworks)) {
  test(`${name}: only wrong passwords count, however the login responds`, async (t) => {
    for (const status of [200, 303, 401, 500]) {
      const limit = newLimit((status, request) => request.passwordVerified === true);
      const app = await serve(t, await framework.build(node.client, [limit], (request) => {
        request.passwordVerified = header("password")(request) === "right";
        if (status === 500) throw new Error("a bug");
        return { status, body: "a page" };
      }));
      const got = [];
      for (const password of ["right", "wrong", "right", "wrong", "wrong", "wrong"]) {
        got.push((await app.get({ password })).status);
      }
      assert.deepEqual(got, [...Array(5).fill(status), 429]);
    }
  });
}

// In each application, a middleware outside the limit responds with the status that `outer(request, next)` returns.
const withOuterMiddleware = {
  express: (outer, limit, login) => express().use(
    async (request, response, next) => {
      const status = await outer(request, () => {
        request.handled = gate();
        next();
        return request.handled;
      });
      response.sendStatus(status);
    },
    forExpress(node.client, limit),
    (request) => request.handled.open(login(request)),
  ),
  async fastify(outer, limit, login) {
    const app = Fastify().addHook("onRequest", (request, reply, next) => {
      request.handled = gate();
      outer(request, () => request.handled).then((status) => reply.code(status).send());
      next();
    });
    app.get("/", { onRequest: forFastify(node.client, limit) }, (request) => request.handled.open(login(request)));
    return (await app.ready()).routing;
  },
  hono(outer, limit, login) {
    const app = new Hono().use(async (c, next) => {
      const status = await outer(c, next);
      if (status) c.res = new Response(null, { status });
    });
    app.get("/", forHono(node.client, limit), (c) => login(c).then(() => c.body(null)));
    return getRequestListener(app.fetch, { overrideGlobalObjects: false });
  },
  fetch(outer, limit, login) {
    const limited = forFetch(node.client, limit, (request) => login(request).then(() => new Response()));
    return getRequestListener(async (request) => {
      let response;
      const status = await outer(request, () => (response = limited(request)));
      return status ? new Response(null, { status }) : response;
    }, { overrideGlobalObjects: false });
  },
};

const endings = {
  "a stored error": {
    status: 403,
    outer: (request, next) => next().then(() => request.errorStatus),
    finish: (request) => (request.errorStatus = 403),
  },
  "a timeout": {
    status: 504,
    // The deadline starts when the handler stalls, so that it can't expire during the take on a busy machine.
    outer(request, next) {
      request.begun = gate();
      request.deadline = request.begun.then(() => delay(10, 504));
      return Promise.race([request.deadline, next().then(() => undefined)]);
    },
    finish(request) {
      request.begun.open();
      return request.deadline.then(() => delay(0));
    },
  },
};

for (const [name, build] of Object.entries(withOuterMiddleware)) {
  for (const [ending, { status, outer, finish }] of Object.entries(endings)) {
    test(`${name}: only wrong passwords count after ${ending}`, async (t) => {
      const limit = newLimit((status, request) => request.passwordVerified === true);
      const app = await serve(t, await build(outer, limit, async (request) => {
        request.passwordVerified = header("password")(request) === "right";
        await finish(request);
      }));
      for (const [password, left] of [["right", 3], ["wrong", 2], ["right", 2], ["wrong", 1], ["wrong", 0]]) {
        assert.equal((await app.get({ password })).status, status);
        await eventually(async () => assert.equal((await node.client.peek("api", limit.key())).remaining, left));
      }
      assert.equal((await app.get({ password: "wrong" })).status, 429);
    });
  }
}

test("a client among the options is an error that shows the right call", () => {
  const options = { client: allowAll, policy: "api", key: () => "k" };
  const shown = { name: "TypeError", message: /rateLimit\(client, \{ policy: "api" \}\)/ };
  for (const rateLimit of [forExpress, forFastify, forHono, forNest]) assert.throws(() => rateLimit(options), shown);
  assert.throws(() => forFetch(options, () => new Response()), shown);
});

test("clientAddress reads a CDN's header only from a trusted peer", () => {
  const code = blockWith("cf-connecting-ip", "../../../docs/client-ip.md");
  const key = new Function("clientAddress", `${code} return key;`)(clientAddress);
  for (const [remoteAddress, value, want] of [
    ["10.0.0.1", "192.0.2.7", "192.0.2.7"],
    ["10.0.0.1", "2001:db8:0:1::5", "2001:db8:0:1::/64"],
    ["10.0.0.1", "junk", "10.0.0.1"],
    ["10.0.0.1", undefined, "10.0.0.1"],
    ["198.51.100.1", "192.0.2.7", "198.51.100.1"],
  ]) assert.equal(key({ socket: { remoteAddress }, headers: { "cf-connecting-ip": value } }), want);
});

test("the Fastify login counts wrong passwords by account, and all attempts by address", async () => {
  await node.send("PUT", "/v1/policies/login", { limits: [{ rate: 2, per: "24h" }] });
  await node.send("PUT", "/v1/policies/login/attempts", { limits: [{ rate: 7, per: "24h" }] });
  const app = Fastify();
  const code = blockWith("preHandler", "../../../docs/choose-a-policy.md");
  const isCorrect = (account, password) => password === "right";
  new Function("app", "rateLimit", "client", "passwordIsCorrect", code)(app, forFastify, node.client, isCorrect);
  async function attempt(remoteAddress, email, password) {
    const response = await app.inject({ method: "POST", url: "/login", remoteAddress, body: { email, password } });
    return response.statusCode;
  }
  const guesses = [];
  for (const n of [1, 2, 3]) guesses.push(await attempt(`192.0.2.${n}`, "Ann" + " ".repeat(n), "wrong"));
  assert.deepEqual(guesses, [403, 403, 429]);
  const logins = [];
  for (let i = 0; i < 8; i++) logins.push(await attempt("192.0.2.9", "bob", "right"));
  assert.deepEqual(logins, [...Array(7).fill(200), 429]);
});

test("the README's first middleware exempts the health check", async (t) => {
  const router = express();
  const code = blockWith("rlstore/express").replace(/^import .*/, "");
  new Function("app", "rateLimit", "client", code)(router, forExpress, { take: assert.fail });
  const app = await serve(t, router.get("/healthz", (request, response) => response.end()));
  assert.equal((await app.get({}, "/healthz")).status, 200);
});

const timeouts = {
  // Like connect-timeout, it calls next again with an error.
  express(limit) {
    const begun = gate();
    const timeout = (request, response, next) => {
      begun.then(() => next(Object.assign(new Error("Response timeout"), { status: 503 })));
      next();
    };
    return express().set("env", "test").use(timeout, forExpress(node.client, limit), () => begun.open());
  },
  async fastify(limit) {
    const app = Fastify({ handlerTimeout: 500 });
    app.get("/", { onRequest: forFastify(node.client, limit) }, () => gate());
    return (await app.ready()).routing;
  },
};

for (const [name, build] of Object.entries(timeouts)) {
  test(`${name}: a timeout outside the limit is refunded`, async (t) => {
    const limit = newLimit((status) => status >= 500);
    const app = await serve(t, await build(limit));
    assert.equal((await app.get()).status, 503);
    await eventually(async () => assert.equal((await node.client.peek("api", limit.key())).remaining, 3));
  });
}
