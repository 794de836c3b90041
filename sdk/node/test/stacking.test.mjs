// What the middleware promises in every framework: several act as one, refunds, permits, and the programmer's mistakes.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { PassThrough } from "node:stream";
import { after, describe, test } from "node:test";
import { ObjectId, UUID } from "bson";
import newExpress from "express";
import { Client } from "rlstore";
import { rateLimit as forExpress } from "rlstore/express";
import { rateLimit as forFetch } from "rlstore/fetch";
import { frameworks, header } from "./frameworks.mjs";
import { eventually, freeAddress, startNode } from "./node.mjs";
import { gate, serve } from "./serve.mjs";

const node = await startNode();
after(() => node.stop());

const daily = (rate, more) => ({ rate, per: "24h", ...more });
const month = { algorithm: "fixed_window", rate: 100, per: "month", keep: 1 };
const running = { name: "running", algorithm: "concurrency", max: 1 };
for (const [name, policy] of Object.entries({
  billed: { limits: [month], headers: ["x-ratelimit"] },
  hundred: { limits: [daily(100)] },
  three: { limits: [daily(3)] },
  unix: { limits: [daily(50)], headers: ["x-ratelimit-unix"] },
  jobs: { limits: [running] },
  "rated-jobs": { limits: [daily(10, { name: "day" }), running] },
})) await node.send("PUT", `/v1/policies/${name}`, policy);

const ok = () => ({ status: 200, body: "hello" });
const asAsked = (request) => ({ status: Number(header("status")(request) ?? 200), body: "hello" });
const names = (list) => list.split(", ").map((item) => item.split('"')[1]);
const xRateLimit = ({ headers }) => ["Limit", "Remaining"].map((name) => headers.get(`X-RateLimit-${name}`));

/** Serves an application whose middlewares all charge one new key. */
async function start(t, framework, limits, handle = ok, clientOptions = {}) {
  const [key, errors] = [`{${randomUUID()}}`, []];
  const onError = (error) => errors.push(error);
  const client = new Client({ endpoints: [node.url], timeoutMs: 30_000, onError, ...clientOptions });
  const withKey = limits.map((each) => ({ key: () => key, ...each }));
  const app = await serve(t, await framework.build(client, withKey, handle));
  const left = async (policy) => (await node.client.peek(policy, key)).limits.map((limit) => limit.remaining).join();
  const statuses = async (...requests) => {
    const all = [];
    for (const headers of requests) all.push((await app.get(headers)).status);
    return all;
  };
  const wantLeft = (policy, want) => eventually(async () => assert.equal(await left(policy), want));
  return { ...app, client, key, errors, left, wantLeft, statuses };
}

for (const [name, framework] of Object.entries(frameworks)) describe(name, () => {
  test("nobody is billed for a later denial, but attempts count", async (t) => {
    const refundIf = t.mock.fn(() => false);
    const limits = [{ policy: "billed" }, { policy: "hundred" }, { policy: "unix", refundIf }, { policy: "three" }];
    const app = await start(t, framework, limits);
    assert.deepEqual(await app.statuses({}, {}, {}, {}, {}), [200, 200, 200, 429, 429]);
    assert.deepEqual(await Promise.all(["billed", "hundred", "unix"].map(app.left)), ["97", "95", "47"]);
    assert.deepEqual([refundIf.mock.callCount(), app.errors], [3, []]);
  });

  test("the headers list all limits, and describe the tightest", async (t) => {
    const other = { policy: "three", key: () => randomUUID() };
    const app = await start(t, framework, [{ policy: "billed" }, { policy: "three" }, other]);
    const first = await app.get();
    const want = ["default", "three/default", "three#2/default"];
    for (const list of ["RateLimit", "RateLimit-Policy"]) assert.deepEqual(names(first.headers.get(list)), want);
    assert.deepEqual(xRateLimit(first), ["3", "2"]);
    await app.statuses({}, {});
    const denied = await app.get();
    assert.deepEqual([xRateLimit(denied), names(denied.headers.get("RateLimit"))], [["3", "0"], want.slice(0, 2)]);
  });

  test("a later failure refunds, and keeps the earlier headers", async (t) => {
    const fail = () => Promise.reject(new Error("mine"));
    for (const later of [{ policy: "missing" }, { policy: "three", cost: 4 }, { policy: fail }]) {
      const app = await start(t, framework, [{ policy: "billed" }, { policy: "jobs", permit: true }, later]);
      const { status, headers } = await app.get();
      assert.equal(status, later.cost ? 400 : 500);
      assert.deepEqual([await app.left("billed"), await app.left("jobs")], ["100", "1"]);
      const isRejection = name === "fetch" && later.policy === fail; // then the server makes the response
      if (!isRejection) assert.deepEqual(names(headers.get("RateLimit")), ["default", "running"]);
    }
  });

  test("your own 429 gets the headers", async (t) => {
    const app = await start(t, framework, [{ policy: "three", cost: 3, onDenied: framework.own429 }]);
    await app.get();
    const { status, headers, body } = await app.get();
    assert.deepEqual([status, names(headers.get("RateLimit"))], [429, ["default"]]);
    assert.ok(Number(headers.get("Retry-After")) > 80_000);
    assert.doesNotMatch(headers.get("Content-Type"), /problem/);
    assert.match(body, /slow down to 3/);
  });

  test("refundIf counts only some statuses, and the next request finds the refund", async (t) => {
    const refundIf = async (status, request) => status !== 401 && header("status")(request) !== "201";
    const handle = (request) => (header("status")(request) === "500" ? assert.fail() : asAsked(request));
    const app = await start(t, framework, [{ policy: "three", cost: 2, refundIf }], handle);
    const asked = [...Array(10).fill(200), 500, 404, 401];
    assert.deepEqual(await app.statuses(...asked.map((status) => ({ status })), {}), [...asked, 429]);
    assert.deepEqual([await app.left("three"), app.errors], ["1", []]);
  });

  test("hanging up on the handler earns no refund, and frees no permit", async (t) => {
    const [began, mayEnd] = [gate(), gate()];
    const handle = () => (began.open(), mayEnd.then(() => ({ status: 500, body: "late" })));
    const app = await start(t, framework, [{ policy: "rated-jobs", permit: true, refundIf: () => true }], handle);
    const hangUp = await app.start();
    await began;
    await hangUp();
    assert.deepEqual(await app.statuses({}), [429]);
    mayEnd.open();
    await app.wantLeft("rated-jobs", "9,1");
    await app.client.close();
    assert.deepEqual([await app.left("rated-jobs"), app.errors], ["9,1", []]);
  });

  test("a permit lasts as long as the response, and is free for the next request", async (t) => {
    const stream = new PassThrough();
    stream.write("a");
    const bodies = [stream];
    const handle = () => ({ status: 200, body: bodies.pop() ?? "hello" });
    const app = await start(t, framework, [{ policy: "jobs", permit: true }], handle);
    const streaming = await fetch(app.url);
    assert.match(streaming.headers.get("RateLimit-Policy"), /concurrent-requests/);
    assert.deepEqual(await app.statuses({}), [429]);
    stream.end("b");
    assert.equal(await streaming.text(), "ab");
    assert.deepEqual(await app.statuses(...Array(10).fill({})), Array(10).fill(200));
    assert.deepEqual(app.errors, []);
  });

  test("a handler that throws frees its permit, and refundIf gives its tokens back", async (t) => {
    const limits = ["rated-jobs", "jobs"].map((policy) => ({ policy, permit: true, refundIf: (s) => s === 500 }));
    const app = await start(t, framework, limits, () => assert.fail());
    assert.deepEqual(await app.statuses({}, {}), [500, 500]);
    await app.client.close();
    assert.deepEqual([await app.left("rated-jobs"), await app.left("jobs"), app.errors], ["10,1", "1", []]);
  });
});

describe("all frameworks share this code", () => {
  const { express } = frameworks;

  test("one policy with a Unix time makes the reset a Unix time", async (t) => {
    const app = await start(t, express, [{ policy: "three" }, { policy: "unix" }]);
    const response = await app.get();
    const inSeconds = Number(response.headers.get("X-RateLimit-Reset")) - Date.now() / 1000;
    assert.deepEqual(xRateLimit(response), ["3", "2"]);
    assert.ok(Math.abs(inSeconds - 8 * 3600) < 60, `${inSeconds} s`);
  });

  test("ids are keys", async (t) => {
    const [objectId, uuid] = [new ObjectId(), new UUID()];
    for (const [id, key] of [
      [objectId, objectId.toHexString()],
      [uuid, uuid.toHexString()],
      [Buffer.from("zoë"), "zoë"],
      [new Uint8Array([0, 255]), "00ff"],
    ]) {
      await (await start(t, express, [{ policy: "three", key: () => id }])).get();
      assert.equal((await node.client.peek("three", key)).remaining, 2, key);
    }
  });

  test("a programmer's mistake is a 500 with its cause", async (t) => {
    for (const [options, cause] of [
      [{ key: () => ({ id: 7, password: "secret" }) }, /a key must be .* not \[Object\]$/],
      [{ key: () => new Date() }, /a key must be/],
      [{ key: () => true }, /not true/],
      [{ policy: () => undefined }, /policy's name/],
      [{ policy: "Not A Name" }, /Not A Name/],
      [{ policy: "jobs" }, /permit: true/],
      [{ cost: () => "5" }, /cost must be/],
      [{ cost: -1 }, /cost must be/],
      [{ also: () => "team" }, /also must be/],
      [{ also: [{ policy: "hundred" }] }, /not undefined/],
      [{ also: [{ policy: "hundred", key: "no tag" }] }, /tag/],
      [{ priority: () => "yes" }, /priority/],
    ]) {
      const app = await start(t, express, [{ policy: "three", ...options }]);
      assert.deepEqual(await app.statuses({}), [500], String(cause));
      assert.match(app.errors[0].message, cause);
    }
  });

  test("what a sender can cause is a 400", async (t) => {
    const also = [{ policy: "hundred", key: "a\tb" }];
    for (const options of [{ key: () => "é".repeat(300) }, { also }, { cost: () => NaN }, { cost: () => -1 }]) {
      assert.deepEqual(await (await start(t, express, [{ policy: "three", ...options }])).statuses({}), [400]);
    }
  });

  test("no refund reaches a later window, in any budget", async (t) => {
    const short = { name: "short", algorithm: "fixed_window", rate: 3, per: "2s" };
    await node.send("PUT", "/v1/policies/short", { limits: [short] });
    const also = () => [{ policy: "three", key: app.key }];
    const handle = async () => {
      // This take fits only into the next window, and uses it up.
      await eventually(async () => assert.ok((await node.client.take("short", app.key, { cost: 3 })).allowed));
      return ok();
    };
    const app = await start(t, express, [{ policy: "short", also, refundIf: () => true }], handle);
    await app.get();
    await app.client.close();
    assert.notEqual(await app.left("short"), "1"); // 0, or 3 if yet another window has begun
    assert.deepEqual([await app.left("three"), app.errors], ["3", []]);
  });

  test("a permit that was never used returns its credits", async (t) => {
    const limits = [{ ...month, name: "m", rate: 0, credits: true }, running];
    await node.send("PUT", "/v1/policies/prepaid", { limits });
    const app = await start(t, express, [{ policy: "prepaid", permit: true }, { policy: "three" }]);
    await node.client.addCredits("prepaid", app.key, { id: "pack", amount: 50 });
    assert.deepEqual(await app.statuses({}, {}, {}, {}, {}), [200, 200, 200, 429, 429]);
    await app.wantLeft("prepaid", "47,1");
  });

  test("a handler that has answered stays billed if it calls next()", async (t) => {
    const key = randomUUID();
    const client = new Client({ endpoints: [node.url], timeoutMs: 30_000 });
    const [bill, later] = ["billed", "hundred"].map((policy) => forExpress(client, { policy, key: () => key }));
    const answer = (request, response, next) => (response.send("hello"), next());
    const app = await serve(t, newExpress().use(bill, answer, later));
    await app.get();
    await client.close();
    assert.equal((await node.client.peek("billed", key)).used, 1);
  });

  test("a refund works after the first TTL of its permit", async (t) => {
    const now = performance.now.bind(performance);
    const handle = () => (t.mock.method(performance, "now", () => now() + 31_000), ok());
    const app = await start(t, express, [{ policy: "rated-jobs", permit: true, refundIf: () => true }], handle);
    await app.get();
    await app.client.close();
    assert.deepEqual([await app.left("rated-jobs"), app.errors], ["10,1", []]);
  });

  test("a refundIf that throws is reported, and changes no response", async (t) => {
    const app = await start(t, express, [{ policy: "three", refundIf: () => assert.fail("mine") }]);
    assert.deepEqual([await app.statuses({}), await app.left("three")], [[200], "2"]);
    assert.match(app.errors[0].message, /could not refund.*mine/);
  });

  test("permit makes a take if the policy has no concurrency limit, and fails open like one", async (t) => {
    const limits = [{ policy: "three", cost: 3, permit: true }];
    assert.deepEqual(await (await start(t, express, limits)).statuses({}, {}), [200, 429]);
    const open = { endpoints: [`http://${await freeAddress()}`], timeoutMs: 100, onUnavailable: "open" };
    const down = await start(t, express, limits, ok, open);
    t.after(() => down.client.close());
    assert.deepEqual(await down.statuses({}), [200]);
  });

  test("if the handler never calls end(), a hang-up leaves the permit to expire", async (t) => {
    const began = gate();
    const app = await start(t, express, [{ policy: "jobs", permit: true }], () => (began.open(), gate()));
    const hangUp = await app.start();
    await began;
    await hangUp();
    await app.client.close(); // it would wait for a permit that is still being renewed
    assert.equal(await app.left("jobs"), "0");
  });
});

describe("fetch", () => {
  const limit = (key, handler) => forFetch(node.client, { policy: "jobs", key: () => key, permit: true }, handler);
  const wantFree = (key) => eventually(async () => assert.equal((await node.client.peek("jobs", key)).remaining, 1));
  const endless = () => new Response(new ReadableStream({ pull: (controller) => controller.enqueue("a") }));

  test("a body that nobody reads to its end frees the permit", async () => {
    const broken = () => new Response(new ReadableStream({ pull: (controller) => controller.error(new Error()) }));
    await limit("unread", () => new Response("hello"))(new Request("http://localhost"));
    await limit("broken", broken)(new Request("http://localhost"));
    await limit("head", endless)(new Request("http://localhost", { method: "HEAD" }));
    await (await limit("canceled", endless)(new Request("http://localhost"))).body.cancel();
    await Promise.all(["unread", "broken", "head", "canceled"].map(wantFree));
  });

  test("a handler that answers despite an inner denial stays billed", async () => {
    const key = () => "composed";
    const inner = forFetch(node.client, { policy: "three", key }, () => new Response("part"));
    const outer = forFetch(node.client, { policy: "billed", key }, async (request) => {
      return new Response(String((await inner(request)).status));
    });
    const parts = [];
    for (let i = 0; i < 5; i++) parts.push(await (await outer(new Request("http://localhost"))).text());
    assert.deepEqual([parts.join(), (await node.client.peek("billed", key())).used], ["200,200,200,429,429", 5]);
  });

  test("hanging up on a stream frees no permit", async () => {
    const [left, client] = [new AbortController(), new Client({ endpoints: [node.url], timeoutMs: 30_000 })];
    const stream = forFetch(client, { policy: "jobs", key: () => "stream", permit: true }, endless);
    const request = new Request("http://localhost", { signal: left.signal });
    await stream(request); // the server drops the body
    left.abort();
    await client.close(); // it would wait for a permit that is still being renewed
    assert.deepEqual([(await node.client.peek("jobs", "stream")).remaining, request.signal.aborted], [0, true]);
  });

  test("one Request can be sent twice at once", async () => {
    const [request, began, mayEnd] = [new Request("http://localhost"), gate(), gate()];
    const handler = limit("twice", () => (began.open(), mayEnd.then(() => new Response(null))));
    const first = handler(request);
    await began;
    assert.deepEqual([(await handler(request)).status, (await handler(request)).status], [429, 429]);
    mayEnd.open();
    assert.deepEqual(names((await first).headers.get("RateLimit")), ["running"]);
  });
});

test("stacked middlewares report the tightest limit of a stub's decisions", async () => {
  const limited = (limit, handler) => {
    const headers = {
      "X-RateLimit-Limit": `${limit}`, "X-RateLimit-Remaining": `${limit - 1}`, "X-RateLimit-Reset": "9",
    };
    const stub = { take: async () => ({ allowed: true, headers }) };
    return forFetch(stub, { policy: `p${limit}`, key: () => "k" }, handler);
  };
  const response = await limited(3, limited(1000, () => new Response()))(new Request("http://localhost/"));
  assert.equal(response.headers.get("X-RateLimit-Limit"), "3");
});
