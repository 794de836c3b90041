// Calls share requests, but each gets what its own route would return.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { after, mock, test } from "node:test";
import { Client, DeniedError } from "rlstore";
import { Cluster } from "../dist/transport/cluster.js";
import { Health } from "../dist/transport/health.js";
import { listen, startNode } from "./node.mjs";

const node = await startNode();
after(() => node.stop());
await node.send("PUT", "/v1/policies/ten", { limits: [{ rate: 10, per: "24h" }] });
await node.send("PUT", "/v1/policies/jobs", { limits: [{ algorithm: "concurrency", max: 1 }] });
// On a busy machine, an attempt of a second could time out and be repeated.
mock.method(Cluster.prototype, "attemptMs", function (deadline, now = this.clock.now()) {
  return deadline - now > 20_000 ? 20_000 : Math.max(Math.ceil(deadline - now), 1);
});

/** Returns a client and the operations of its requests. `edit` may replace the body of each response. */
async function connect(t, edit = (answer) => answer) {
  const requests = [];
  const server = createServer(async (request, response) => {
    if (request.url === "/readyz") return response.end();
    const body = await text(request);
    const items = JSON.parse(body || "{}").requests ?? [];
    requests.push([request.url, ...new Set(items.flatMap(({ op }) => op ?? []))].join(" "));
    const { "content-type": type, "x-rlstore-headers": wantsHeaders = "false" } = request.headers;
    const headers = { "Content-Type": type, "X-Rlstore-Headers": wantsHeaders };
    const forwarded = await fetch(node.url + request.url, { method: "POST", headers, body });
    const answer = edit(await forwarded.json(), request.url);
    response.writeHead(answer.status ?? 200).end(JSON.stringify(answer));
  });
  const client = new Client({ endpoints: [`http://${await listen(server)}`], timeoutMs: 30_000 });
  t.after(() => client.close().then(() => server.close().closeAllConnections()));
  return { client, requests };
}

const times = (count, call) => Promise.all(Array.from({ length: count }, () => call(randomUUID())));
const problem = (status, code, retryable) => ({ status, code, title: code, outcome: "not_applied", retryable });

test("concurrent calls share a request, and takes keep their route", async (t) => {
  const { client, requests } = await connect(t);
  const renew = async (key) => {
    const { hold } = await client.internal.acquire("jobs", key, {});
    await hold.linger();
    await hold.release();
  };
  const commit = (key) => client.withReservation("ten", key, 5, ({ commit }) => commit(2));
  const cancel = (key) => client.withReservation("ten", key, 5, assert.fail).catch(() => client.peek("ten", key));
  const refund = (key) => client.take("ten", key, 3).then(() => client.refund("ten", key, 2));
  await times(20, renew);
  for (const { refunded } of await times(20, commit)) assert.equal(refunded, 3);
  for (const { remaining } of await times(20, cancel)) assert.equal(remaining, 10);
  for (const { remaining } of await times(20, refund)) assert.equal(remaining, 9);
  const ops = "acquire permit-renew permit-release reserve reservation-commit reserve reservation-cancel peek";
  const batches = ops.split(" ").map((op) => `/v1/batch ${op}`);
  assert.deepEqual(requests, [...batches, "/v1/take/batch", "/v1/batch refund"]);
});

test("a call that fails doesn't fail its neighbours", async (t) => {
  const { client, requests } = await connect(t);
  const key = randomUUID();
  const results = await Promise.allSettled([
    client.withPermit("jobs", key, {}, () => "first"),
    client.withPermit("jobs", key, {}, () => "second"),
    client.peek("missing", key),
    client.withReservation("ten", key, 11, assert.fail),
    client.refund("ten", key, { receipt: "junk" }),
    client.refund("ten", key, { receipt: "\ud800" }),
    client.refund("ten", key, { receipt: "r".repeat(5 << 20) }),
    client.refund("ten", key).then(({ remaining }) => remaining),
  ]);
  const describe = ({ value, reason }) => (reason instanceof DeniedError ? "denied" : reason?.code ?? value);
  const invalid = Array(3).fill("invalid-request");
  assert.deepEqual(results.map(describe), ["first", "denied", "unknown-policy", "cost-exceeds-burst", ...invalid, 10]);
  assert.ok(requests.includes("/v1/batch acquire peek reserve") && requests.includes("/v1/batch refund"));
});

for (const status of [403, 404]) {
  test(`calls use their own routes if a gateway answers their batch with ${status}`, async (t) => {
    const { client, requests } = await connect(t, (answer, path) => (path === "/v1/batch" ? { status } : answer));
    for (const { remaining } of await times(3, (key) => client.peek("ten", key))) assert.equal(remaining, 10);
    assert.deepEqual(requests, ["/v1/batch peek", "/v1/peek", "/v1/peek", "/v1/peek"]);
  });
}

test("only the call that has failed is retried", async (t) => {
  const failFirst = (answer) => {
    if (answer.results) answer.results[0] = { error: problem(503, "no-leader", true) };
    return answer;
  };
  const { client, requests } = await connect(t, failFirst);
  await times(5, (key) => client.peek("ten", key));
  assert.deepEqual(requests, ["/v1/batch peek", "/v1/peek"]);
});

test("a call gets headers only if it has asked for them", async (t) => {
  const { client } = await connect(t);
  const [asked, permit] = await Promise.all([
    client.internal.acquire("jobs", randomUUID(), {}),
    client.withPermit("jobs", randomUUID(), {}, ({ decision }) => decision),
  ]);
  await asked.hold.release();
  const takes = await client.takeBatch([true, false].map((headers) => ({ policy: "ten", key: "k", headers })));
  const hasHeaders = [asked.decision, permit, ...takes].map(({ headers }) => "RateLimit" in headers);
  assert.deepEqual(hasHeaders, [true, false, true, false]);
});

test("a refund with a short deadline doesn't rush or split the others", async (t) => {
  const { client, requests } = await connect(t);
  const refund = (withinMs) => client.refund("ten", "k", { withinMs });
  const [first, , last] = await Promise.allSettled([refund(), refund(1), refund()]);
  assert.deepEqual([first.status, last.status], ["fulfilled", "fulfilled"]);
  assert.equal(requests.filter((request) => request === "/v1/batch refund").length, 1);
});

test("a batch in which every call fails doesn't end an outage", async (t) => {
  const error = { ...problem(503, "no-leader", true), undecided: "awaits-restore" };
  const { client } = await connect(t, ({ results }) => ({ results: results.map(() => ({ error })) }));
  const answered = t.mock.method(Health.prototype, "answered");
  await times(2, (key) => assert.rejects(client.peek("ten", key), { code: "no-leader" }));
  assert.equal(answered.mock.callCount(), 0);
});
