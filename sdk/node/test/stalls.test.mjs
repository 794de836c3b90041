// What a stall or a cancellation leaves behind. A relay in front of a real node loses requests or answers.
import assert from "node:assert/strict";
import { execFile, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { after, describe, mock, test } from "node:test";
import { promisify } from "node:util";
import { Client } from "rlstore";
import { rateLimit } from "rlstore/fetch";
import { Cleanup } from "../dist/transport/cleanup.js";
import { Health } from "../dist/transport/health.js";
import { binary, eventually, freeAddress, startNode } from "./node.mjs";
import { startRelay } from "./relay.mjs";
import { gate } from "./serve.mjs";

const node = await startNode();
after(() => node.stop());
mock.method(process, "emitWarning", () => {});

const month = { name: "month", algorithm: "fixed_window", rate: 9, per: "month", keep: 1 };
for (const [name, limits] of Object.entries({
  billed: [month],
  attempts: [{ rate: 9, per: "24h" }],
  jobs: [month, { name: "running", algorithm: "concurrency", max: 1 }],
})) await node.send("PUT", `/v1/policies/${name}`, { limits });

const left = async (policy, key) => (await node.client.peek(policy, key)).limits.map((each) => each.remaining).join();
const never = () => new Promise(() => {});
const isUnknown = (call) => assert.rejects(call, { outcome: "unknown" });

async function connect(t, options) {
  const relay = await startRelay(t, node);
  const client = new Client({ endpoints: [relay.url], timeoutMs: 2000, onError() {}, ...options });
  t.after(() => client.close());
  return { relay, client, key: randomUUID() };
}

async function checkLateGrants(t, onUnavailable, loses) {
  const { relay, client, key: prefix } = await connect(t, { onUnavailable });
  const rejects = onUnavailable === "closed";
  const visit = (options) => async (policy, key) => {
    const handle = rateLimit(client, { policy, key: () => key, ...options }, () => new Response());
    assert.equal((await handle(new Request("http://app/"))).status, rejects ? 503 : 200);
  };
  const hold = (method) => (policy, key) => isUnknown(client[method](policy, key, { ttlMs: 600_000 }, assert.fail));
  const kept = "8";
  const ifServed = rejects ? "9" : kept;
  const cases = [
    { policy: "jobs", want: "9,1", isReplayed: true, call: hold("withPermit") },
    { policy: "jobs", want: "9,1", isReplayed: true, call: hold("withReservation") },
    { policy: "jobs", want: `${ifServed},1`, isReplayed: true, call: visit({ permit: true }) },
    { policy: "billed", want: ifServed, isReplayed: rejects, call: visit() },
    { policy: "attempts", want: kept, isReplayed: rejects, call: visit() },
    { policy: "attempts", want: ifServed, isReplayed: rejects, call: visit({ refundIf: () => false }) },
    { policy: "billed", want: kept, isReplayed: false, call: (...args) => client.take(...args).catch(() => {}) },
  ];
  Object.assign(relay, loses === "answers" ? { hold: never } : { mode: "silent" });
  await Promise.all(cases.map(({ policy, call }, i) => call(policy, prefix + i)));

  const answers = [];
  Object.assign(relay, { mode: "working", hold: (body) => answers.push(JSON.parse(body)) });
  const hasArrived = loses === "answers";
  async function check() {
    const lookups = answers.filter(({ code }) => code === (hasArrived ? "request-id-reused" : "invalid-request"));
    assert.ok(lookups.length >= cases.filter((each) => each.isReplayed).length);
    for (const [i, { policy, want, isReplayed }] of cases.entries()) {
      const wasReplayed = answers.some((answer) => answer.key === prefix + i && !("refunded" in answer));
      const wanted = hasArrived ? want : want.replace("8", "9");
      assert.deepEqual([i, wasReplayed, await left(policy, prefix + i)], [i, isReplayed && hasArrived, wanted]);
    }
  }
  await eventually(check);
  await client.close();
  await check();
}

describe("after a stall", { concurrency: true }, () => {
  for (const mode of ["closed", "open"]) {
    for (const loses of ["answers", "requests"]) {
      test(`late grants end and rejected requests are refunded: ${mode}, lost ${loses}`, (t) =>
        checkLateGrants(t, mode, loses));
    }
  }

  test("a lost take doesn't block a customer who has tried again", async (t) => {
    await node.send("PUT", "/v1/policies/codes", { limits: [{ rate: 1, per: "1m" }], block_for: "15m" });
    const { relay, client, key } = await connect(t);
    relay.mode = "silent";
    const handle = rateLimit(client, { policy: "codes", key: () => key }, assert.fail);
    assert.equal((await handle(new Request("http://app/"))).status, 503);
    assert.ok((await node.client.take("codes", key)).allowed);
    const answered = gate();
    Object.assign(relay, { mode: "working", hold: () => answered.open() });
    await answered;
    assert.ok((await node.client.peek("codes", key)).retryAfterMs <= 60_000);
  });

  test("a permit that arrives after three lookups, which span four seconds, is released", async (t) => {
    const { relay, client, key } = await connect(t);
    const add = t.mock.method(Cleanup.prototype, "add");
    relay.mode = "silent";
    await isUnknown(client.withPermit("jobs", key, { ttlMs: 600_000 }, assert.fail));
    const [path, body] = add.mock.calls.map((call) => call.arguments).find(([, json]) => json.includes(key));
    const arrived = gate();
    let lookups = 0;
    async function deliver() {
      if (++lookups < 3) return;
      relay.hold = undefined;
      await node.send("POST", path, JSON.parse(body));
      arrived.open();
    }
    Object.assign(relay, { mode: "working", hold: deliver });
    await arrived;
    await eventually(async () => assert.equal(await left("jobs", key), "9,1"));
  });

  for (const [name, resetAfterMs, want] of [
    ["is refunded in the first moments of its window", (windowMs) => windowMs - 1, "9,1"],
    ["is not refunded to a later window", () => 1, "8,1"],
  ]) {
    test(`a late permit ${name}`, async (t) => {
      const { relay, client, key } = await connect(t);
      relay.hold = never;
      await isUnknown(client.withPermit("jobs", key, { ttlMs: 600_000 }, assert.fail));
      await eventually(async () => assert.equal(await left("jobs", key), "8,0"));
      relay.hold = undefined;
      relay.rewrite = (body) => {
        const answer = JSON.parse(body);
        if (!answer.permit_id) return body;
        const [gate, limit] = [answer.gates, answer.limits].map((all) => all.find((each) => each.name === "month"));
        gate.reset_after_ms = limit.reset_after_ms = resetAfterMs(gate.window_us / 1000);
        return JSON.stringify(answer);
      };
      await eventually(async () => assert.match(await left("jobs", key), /,1$/));
      await client.close(); // waits for any refund
      assert.equal(await left("jobs", key), want);
    });
  }

  test("a node replays a permit's saved response, which is what keeps refunds out of later windows", async () => {
    const request = { policy: "jobs", key: randomUUID(), request_id: randomUUID() };
    const first = await node.send("POST", "/v1/permits", request);
    await node.send("POST", "/v1/refund", { policy: "jobs", key: request.key });
    assert.deepEqual((await node.send("POST", "/v1/permits", request)).limits, first.limits);
  });

  test("a late permit is released if only its second budget counts", async (t) => {
    await node.send("PUT", "/v1/policies/off", { limits: [month], enforcement: "off" });
    const { relay, client, key: tag } = await connect(t);
    const key = `{${tag}}`;
    relay.hold = never;
    await isUnknown(client.withPermit("off", key, { ttlMs: 600_000, also: [{ policy: "jobs", key }] }, assert.fail));
    await eventually(async () => assert.equal(await left("jobs", key), "8,0"));
    relay.hold = undefined;
    await eventually(async () => assert.equal(await left("jobs", key), "9,1"));
  });

  test("a lookup takes no permit of a policy that counts nothing else", async (t) => {
    await node.send("PUT", "/v1/policies/slots", { limits: [{ algorithm: "concurrency", max: 1 }] });
    const { relay, client, key } = await connect(t);
    relay.mode = "silent";
    await isUnknown(client.withPermit("slots", key, {}, assert.fail));
    const answered = gate();
    Object.assign(relay, { mode: "working", hold: () => answered.open() });
    await answered;
    assert.equal(await left("slots", key), "1");
  });

  test("a lookup spends nothing from an edge's local bucket", { timeout: 120_000 }, async (t) => {
    const upstream = await startNode();
    await upstream.send("PUT", "/v1/policies/local", { limits: [month], on_unavailable: "local" });
    const address = await freeAddress();
    const edge = spawn(binary, ["edge", `--endpoints=${upstream.url}`, `--http-addr=${address}`], { stdio: "ignore" });
    t.after(() => edge.kill("SIGKILL"));
    const direct = new Client({ endpoints: [`http://${address}`], timeoutMs: 30_000, onError() {} });
    t.after(() => direct.close());
    await direct.take("local", "first");
    await upstream.stop();
    await eventually(async () => assert.equal((await direct.take("local", "first")).source, "local"));

    const relay = Object.assign(await startRelay(t, { url: `http://${address}` }), { mode: "only ready" });
    const client = new Client({ endpoints: [relay.url], timeoutMs: 2000, onError() {} });
    t.after(() => client.close());
    await isUnknown(client.withReservation("local", "k", {}, assert.fail));
    const answered = gate();
    Object.assign(relay, { mode: "working", hold: () => answered.open() });
    await answered;
    assert.equal((await direct.take("local", "k")).remaining, 8);
  });

  test("a lost release is repeated", async (t) => {
    const { relay, client, key } = await connect(t);
    await client.withPermit("jobs", key, { ttlMs: 600_000 }, () => (relay.mode = "silent"));
    relay.mode = "working";
    await eventually(async () => assert.equal(await left("jobs", key), "8,1"));
  });

  test("a lost refund is repeated", { timeout: 120_000 }, async (t) => {
    const refundFailed = gate();
    const { relay, client, key } = await connect(t, { onError: () => relay.dropsPath && refundFailed.open() });
    relay.hold = never;
    await rateLimit(client, { policy: "billed", key: () => key }, assert.fail)(new Request("http://app/"));
    relay.hold = undefined;
    relay.dropsPath = "/v1/refund";
    await refundFailed;
    relay.dropsPath = undefined;
    await eventually(async () => assert.equal(await left("billed", key), "9"));
  });

  test("a lost refund of a server error is repeated", async (t) => {
    const refundFailed = gate();
    const { relay, client, key } = await connect(t, { onError: () => refundFailed.open() });
    relay.dropsPath = "/v1/refund";
    const options = { policy: "billed", key: () => key, refundIf: () => true };
    await rateLimit(client, options, () => new Response(null, { status: 500 }))(new Request("http://app/"));
    await refundFailed;
    relay.dropsPath = undefined;
    await eventually(async () => assert.equal(await left("billed", key), "9"));
  });

  test("an aborted call opens the breaker only at its timeout, and a tiny deadline doesn't", async (t) => {
    const { relay, client, key } = await connect(t, { timeoutMs: 120_000, onUnavailable: "open" });
    relay.mode = "silent";
    await assert.rejects(client.take("billed", key, { signal: AbortSignal.timeout(1) }), { name: "TimeoutError" });
    await eventually(() => assert.ok(relay.calls > 1));
    const timedOut = /within \d ms|before it was sent|before its deadline/;
    await assert.rejects(client.refund("billed", key, { withinMs: 1 }), timedOut);
    const patient = client.take("billed", key);
    relay.mode = "working";
    assert.equal((await patient).source, "store");
    await client.close();
  });

  test("the probes go on although onError has thrown", async (t) => {
    const { relay, client, key } = await connect(t, { onUnavailable: "open", onError: () => assert.fail("broken") });
    relay.mode = "silent";
    await assert.rejects(client.take("billed", key), /broken/);
    relay.mode = "working";
    await eventually(async () => assert.equal((await client.take("billed", key)).source, "store"));
  });

  test("a pending replay doesn't keep the process alive", async (t) => {
    const relay = Object.assign(await startRelay(t, node), { mode: "only ready" });
    const program = `import { Client } from "${new URL("../dist/index.js", import.meta.url)}";
      const client = new Client({ endpoints: ["${relay.url}"], timeoutMs: 500 });
      await client.withPermit("jobs", "k", {}, () => {}).catch(() => {});`;
    await promisify(execFile)(process.execPath, ["--input-type=module", "-e", program], { timeout: 60_000 });
  });
});

test("a timeout reaches the breaker immediately, and close doesn't wait for it", { timeout: 120_000 }, async (t) => {
  const { relay, client, key } = await connect(t, { timeoutMs: 1000 });
  const timedOut = t.mock.method(Health.prototype, "timedOut");
  relay.mode = "only ready";
  await isUnknown(client.withPermit("jobs", key, {}, assert.fail));
  assert.equal(timedOut.mock.callCount(), 1);
  const { calls } = relay;
  await eventually(() => assert.ok(relay.calls > calls));
  await client.close();
});

test("close waits for an aborted call, whose timeout reaches the breaker", async (t) => {
  const { relay, client, key } = await connect(t, { timeoutMs: 300 });
  const timedOut = t.mock.method(Health.prototype, "timedOut");
  relay.mode = "silent";
  await assert.rejects(client.take("billed", key, { signal: AbortSignal.timeout(1) }));
  await client.close();
  assert.ok(timedOut.mock.callCount() > 0);
});

test("replays are bounded in number and in concurrency", async () => {
  const count = { sent: 0, inFlight: 0, most: 0 };
  async function retry() {
    count.most = Math.max(count.most, ++count.inFlight);
    await Promise.resolve();
    count.inFlight--;
    count.sent++;
  }
  const cleanup = new Cleanup({ health: {}, retry });
  for (let i = 0; i < 5000; i++) cleanup.add("/v1/permits", "");
  await eventually(() => assert.deepEqual(count, { sent: 1024, inFlight: 0, most: 8 }));
});

test("a full queue drops the replays of the key that has the most", async () => {
  const sent = [];
  const post = ({ path }) => sent.push(path);
  const cleanup = new Cleanup({ health: {}, attemptMs() {}, post, retry: async (_, attempt) => attempt() });
  cleanup.add("early", '{"key":"early"}');
  for (let i = 0; i < 600; i++) {
    cleanup.add("flood", '{"key":"flood"}');
    cleanup.add("flood", "", { key: "flood" });
  }
  for (let i = 0; i < 3; i++) cleanup.add("late", '{"key":"late"}');
  await eventually(() => assert.deepEqual(sent, ["early", ...Array(1020).fill("flood"), "late", "late", "late"]));
});
