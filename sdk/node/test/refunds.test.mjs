// A serverless platform freezes the process once the response is complete, so a refund must be made before that.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { Readable } from "node:stream";
import { after, describe, test } from "node:test";
import express from "express";
import { rateLimit as expressRateLimit } from "express-rate-limit";
import Fastify from "fastify";
import { Client } from "rlstore";
import { withPolicy } from "rlstore/express-rate-limit";
import { rateLimit as forFastify } from "rlstore/fastify";
import serverless from "serverless-http";
import { frameworks } from "./frameworks.mjs";
import { eventually, startNode } from "./node.mjs";
import { startRelay } from "./relay.mjs";
import { serve } from "./serve.mjs";

const node = await startNode();
after(() => node.stop());
await node.send("PUT", "/v1/policies/api", { limits: [{ rate: 5, per: "24h" }] });
await node.send("PUT", "/v1/policies/jobs", { limits: [{ algorithm: "concurrency", max: 1 }] });

const EVENT = { httpMethod: "GET", path: "/", headers: { host: "localhost" } };
const failure = () => ({ status: 500, body: "failed" });

/** Returns a limit whose client is far from the store, so that `left` overtakes a refund that nothing waits for. */
async function newLimit(t) {
  const key = randomUUID();
  const relay = await startRelay(t, node);
  relay.delayMs = 30;
  const client = new Client({ endpoints: [relay.url], timeoutMs: 30_000, onError() {} });
  const left = async (policy = "api") => (await node.client.peek(policy, key)).remaining;
  return { client, relay, left, options: { policy: "api", key: () => key, refundIf: (status) => status >= 500 } };
}

function buildExpressRateLimit(client, [{ policy, key }], handle) {
  const limit = expressRateLimit(withPolicy(client, policy, { keyGenerator: key, skipFailedRequests: true }));
  return frameworks.express.build(client, [], (request, response) => {
    return new Promise((resolve) => limit(request, response, resolve)).then(() => handle(request, response));
  });
}

const adapters = { ...frameworks, "express-rate-limit": { build: buildExpressRateLimit } };

for (const [name, { build }] of Object.entries(adapters)) describe(name, () => {
  for (const [what, handle] of Object.entries({
    "a text": failure,
    "a stream": () => ({ status: 500, body: Readable.from(["a", "b"]) }),
  })) {
    test(`the refund is made once the caller has read ${what}`, async (t) => {
      const { client, options, left } = await newLimit(t);
      const app = await serve(t, await build(client, [options], handle));
      assert.deepEqual([(await app.get()).status, await left()], [500, 5]);
    });
  }

  test("the refund is made before a serverless function returns", async (t) => {
    const { client, options, left } = await newLimit(t);
    const listener = await build(client, [options], failure);
    const handler = serverless((request, response) => listener(Object.assign(request, { rawHeaders: [] }), response));
    const { statusCode, body } = await handler({ ...EVENT }, {});
    assert.deepEqual([statusCode, body.includes("failed"), await left()], [500, true, 5]);
  });

  test("a response doesn't wait for a refund from a silent store", async (t) => {
    const { client, relay, options, left } = await newLimit(t);
    const app = await serve(t, await build(client, [options], () => ((relay.mode = "silent"), failure())));
    assert.deepEqual([(await app.get()).body, await left()], ["failed", 4]);
    relay.mode = "working";
    await eventually(async () => assert.equal(await left(), 5));
    await client.close();
  });
});

for (const [name, { build }] of Object.entries(frameworks)) {
  test(`a response waits for all refunds and releases, and its connection stays usable: ${name}`, async (t) => {
    const { client, options, left } = await newLimit(t);
    const slow = { ...options, refundIf: () => client.peek("api", "slow").then(() => true) };
    const permit = { policy: "jobs", key: options.key, permit: true };
    const app = await serve(t, await build(client, [options, permit, slow], failure));
    for (let i = 0; i < 3; i++) {
      assert.deepEqual([(await app.get()).body, await left(), await left("jobs")], ["failed", 5, 1]);
    }
  });
}

test("the refund is made before Fastify's inject returns, which its Lambda adapters use", async (t) => {
  const { client, options, left } = await newLimit(t);
  const app = Fastify().get("/", { onRequest: forFastify(client, options) }, () => assert.fail());
  assert.deepEqual([(await serverless(app)({ ...EVENT }, {})).statusCode, await left()], [500, 5]);
});

test("express-rate-limit judges a request by a flag that is set right after the response", async (t) => {
  const { client, options, left } = await newLimit(t);
  const requestWasSuccessful = (request) => request.passwordVerified;
  const skip = { keyGenerator: options.key, skipSuccessfulRequests: true, requestWasSuccessful };
  const app = await serve(t, express().use(expressRateLimit(withPolicy(client, "api", skip)), (request, response) => {
    response.send("hello");
    request.passwordVerified = request.path === "/right";
  }));
  for (const [path, want] of [["/right", 5], ["/wrong", 4]]) {
    await app.get({}, path);
    assert.equal(await left(), want);
  }
});
