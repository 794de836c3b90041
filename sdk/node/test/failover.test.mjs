// Which node a client uses, and what it waits for. The nodes and the name lookups are fakes in this process, so a slow
// machine stops the client's clock, too.
import assert from "node:assert/strict";
import dns from "node:dns";
import { once } from "node:events";
import { createServer } from "node:http";
import net from "node:net";
import { text } from "node:stream/consumers";
import { test } from "node:test";
import { setImmediate, setTimeout as sleep } from "node:timers/promises";
import { Client } from "../dist/index.js";
import { slotOf } from "../dist/transport/slot.js";
import { eventually, freeAddress, listen } from "./node.mjs";

const DECISION = { allowed: true, limit: 9, remaining: 8, retry_after_ms: 0, reset_after_ms: 0, source: "store" };
const REFUSAL = { code: "no-leader", title: "no leader", outcome: "not_applied", retryable: true };
const FROZEN = { answersCalls: false, answersProbes: false };
const THAWED = { answersCalls: true, answersProbes: true };

async function fakeNode(t, behavior) {
  const node = { calls: [], probes: 0, connections: 0, refusals: 0, delayMs: 0, ready: true, ...THAWED };
  Object.assign(node, { decision: DECISION }, behavior);
  const decide = ({ policy }) => ({ ...DECISION, policy, mode: policy === "leased" ? "leased" : "strict" });
  const server = createServer(async (request, response) => {
    if (request.socket.isForgotten) return;
    if (request.method === "OPTIONS") return response.end();
    if (request.url === "/v1/cluster") return response.end(JSON.stringify(node.cluster ?? {}));
    const isProbe = request.url === "/readyz";
    const body = JSON.parse((await text(request)) || "{}");
    if (isProbe) node.probes++;
    else node.calls.push(body);
    if (!isProbe) node.lastSocket = request.socket;
    if (node.delayMs) await sleep(node.delayMs);
    if (node.callDelayMs && !isProbe) await sleep(node.callDelayMs);
    while (!(isProbe ? node.answersProbes : node.answersCalls) && !response.closed) await sleep(5);
    if (isProbe) response.writeHead(node.ready ? 200 : 503).end();
    else if (node.refusals-- > 0) response.writeHead(503).end(JSON.stringify(REFUSAL));
    else response.end(JSON.stringify(body.requests ? { results: body.requests.map(decide) } : node.decision));
  });
  const sockets = [];
  server.on("connection", (socket) => (node.connections = sockets.push(socket)));
  node.forgetConnections = () => sockets.forEach((socket) => (socket.isForgotten = true));
  node.url = `http://${await listen(server)}`;
  t.after(() => server.close().closeAllConnections());
  return node;
}

/** Returns a client that starts with the first node. A call has no time for a retry after an attempt has timed out. */
function connect(t, nodes, options) {
  t.mock.method(Math, "random", () => 0, { times: 1 });
  const client = new Client({ endpoints: nodes.map((node) => node.url), timeoutMs: 1000, onError() {}, ...options });
  t.after(() => client.close());
  return client;
}

const fakeNodes = (t, ...behaviors) => Promise.all(behaviors.map((behavior) => fakeNode(t, behavior)));
const itemsOf = (nodes) => nodes.flatMap((node) => node.calls).flatMap((call) => call.requests ?? []);
const takesOf = (...nodes) => itemsOf(nodes).filter((item) => !item.op);
const callCounts = (nodes) => nodes.map((node) => node.calls.length);

for (const ready of [true, false]) {
  test(`all calls leave a silent node for one that is ${ready ? "ready" : "not ready"}`, async (t) => {
    const nodes = await fakeNodes(t, FROZEN, { ready }, { ready });
    const client = connect(t, nodes);
    const calls = [client.peek("p", "k"), client.refund("p", "k"), client.withPermit("p", "k", {}, () => {})];
    for (let i = 0; i < 40; i++) { // more batches than may be in flight
      calls.push(client.take("p", "k"));
      await sleep(1);
    }
    await Promise.all(calls);
    assert.equal(new Set(takesOf(...nodes).map((take) => take.request_id)).size, 40);
    assert.equal(takesOf(...nodes.slice(1)).length, 40);
  });
}

test("a call leaves a node that is cut off", async (t) => {
  const nodes = await fakeNodes(t, { answersCalls: false, ready: false }, {});
  assert.ok((await connect(t, nodes).take("p", "k")).allowed);
});

test("no call returns to a node until it answers a probe", async (t) => {
  const [silent, other] = await fakeNodes(t, FROZEN, {});
  const client = connect(t, [silent, other], { timeoutMs: 20_000 });
  await client.take("p", "k");
  const now = performance.now.bind(performance);
  t.mock.method(performance, "now", () => now() + 3_600_000);
  other.refusals = 4;
  await client.take("p", "k");
  assert.equal(silent.calls.length, 1);
  Object.assign(silent, THAWED);
  other.refusals = Infinity;
  assert.ok((await client.take("p", "k")).allowed);
});

for (const [trouble, all] of Object.entries({
  "an election": {},
  "an election in which no node is ready": { ready: false },
  "slow answers from all nodes": { delayMs: 400 },
})) {
  test(`a call stays with its node despite ${trouble}`, async (t) => {
    const nodes = await fakeNodes(t, { ...all, answersCalls: false }, all, all);
    const take = connect(t, nodes).take("p", "k");
    await eventually(() => assert.ok(nodes[0].probes >= (all.delayMs ? 1 : 3)));
    nodes[0].answersCalls = true;
    await take;
    assert.deepEqual(callCounts(nodes), [1, 0, 0]);
  });
}

test("a blocked event loop is no silent node", async (t) => {
  const nodes = await fakeNodes(t, { answersCalls: false }, {});
  const take = connect(t, nodes).take("p", "k");
  await eventually(() => assert.equal(nodes[0].calls.length, 1));
  nodes[0].answersCalls = true;
  Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 500);
  await take;
  assert.deepEqual([callCounts(nodes), nodes[1].probes], [[1, 0], 0]);
});

test("calls that are unsafe to repeat wait for their node, and others don't wait with them", async (t) => {
  const [silent, other] = await fakeNodes(t, FROZEN, {});
  const client = connect(t, [silent, other]);
  const unsafe = [client.take("p", "unsafe", { requestId: false }), client.reset("p", "unsafe")];
  await client.take("p", "safe");
  Object.assign(silent, THAWED);
  await Promise.all(unsafe);
  assert.doesNotMatch(JSON.stringify(other.calls), /"unsafe"/);
});

test("a call stays with a single endpoint while new connections are silent too", async (t) => {
  const node = await fakeNode(t, FROZEN);
  const take = connect(t, [node]).take("p", "k");
  await eventually(() => assert.ok(node.probes >= 2));
  node.answersCalls = true;
  await take;
  assert.equal(node.calls.length, 1);
});

test("a slow node behind a single endpoint gets to answer, and later calls wait for it", async (t) => {
  const node = await fakeNode(t, { callDelayMs: 450 });
  const client = connect(t, [node], { timeoutMs: 20_000 });
  await client.take("p", "k");
  const before = node.calls.length;
  await client.take("p", "k");
  assert.equal(node.calls.length, before + 1);
});

test("the next node is tried without a pause", async (t) => {
  const dead = { url: `http://${await freeAddress()}` };
  const client = connect(t, [...Array(8).fill(dead), await fakeNode(t)]); // eight pauses would take over a second
  assert.ok((await client.take("p", "k")).allowed);
});

test("takes wait for no earlier answer until the connections are used up", async (t) => {
  const node = await fakeNode(t, { answersCalls: false });
  t.mock.method(performance, "now", () => 0); // no attempt times out
  const client = connect(t, [node]);
  const takes = [];
  for (let i = 0; i < 32; i++) {
    takes.push(client.take("p", "k"));
    await eventually(() => assert.equal(node.calls.length, takes.length));
  }
  for (let i = 0; i < 5; i++) {
    takes.push(client.take("p", "k"));
    await setImmediate();
  }
  node.answersCalls = true;
  await Promise.all(takes);
  assert.deepEqual(node.calls.map((call) => call.requests.length), [...Array(32).fill(1), 5]);
});

test("a take goes to its leader until that fails", async (t) => {
  const slot = slotOf("k");
  const shards = [{ id: 1, leader: "n2" }, { id: 2, leader: "n3" }];
  const ranges = [{ from: 0, to: slot - 1, shard: 1 }, { from: slot, to: slot, shard: 2 }];
  const named = (id) => ({ cluster: { node_id: id, shards, slot_map: { ranges } } });
  const [first, follower, leader] = await fakeNodes(t, {}, named("n2"), named("n3"));
  t.mock.method(performance, "now", () => 0); // there is only one survey
  const client = connect(t, [first, follower, leader]);
  for (let i = 0; i < 1000 && leader.calls.length === 0; i++) await client.take("p", "k");
  for (let i = 0; i < 3; i++) await client.take("leased", "k"); // these stay with the node that has the lease
  leader.refusals = Infinity;
  for (let i = 0; i < 3; i++) await client.take("p", "k");
  assert.deepEqual(callCounts([follower, leader]), [0, 2]);
});

/** Makes a name whose first address refuses connections, and whose second is frozen. It returns what that receives. */
async function putDeadAddressesBefore(t, url) {
  const received = [];
  const frozen = net.createServer((socket) => socket.once("data", (data) => received.push(data)).on("error", () => {}));
  const own = `127.${1 + ((process.pid >> 8) % 250)}.${process.pid % 256}`; // others may use this port on 127.0.0.2
  await once(frozen.listen(Number(new URL(url).port), `${own}.3`), "listening");
  t.after(() => frozen.close());
  const found = [`${own}.2`, `${own}.3`, "127.0.0.1"].map((address) => ({ address, family: 4 }));
  t.mock.method(dns, "lookup", (_name, _options, callback) => callback(null, found));
  return { url: url.replace("127.0.0.1", "node.invalid"), received };
}

const ON_LINUX = { skip: process.platform !== "linux" && "other systems have only one loopback address" };

test("a new client gets past a name's dead addresses, and remembers them", ON_LINUX, async (t) => {
  const name = await putDeadAddressesBefore(t, (await fakeNode(t)).url);
  const client = connect(t, [name], { timeoutMs: 20_000 });
  await client.take("p", "k", { requestId: false }); // it could not be repeated if the frozen address had got it
  await Promise.all([client.peek("p", "a"), client.peek("p", "b"), client.peek("p", "c")]); // on new connections
  assert.deepEqual(name.received.map((data) => data.toString("ascii", 0, 9)), ["OPTIONS *"]);
});

test("a frozen address doesn't hide another one's TLS error", ON_LINUX, async (t) => {
  const name = await putDeadAddressesBefore(t, (await fakeNode(t)).url.replace("http", "https"));
  await assert.rejects(connect(t, [name]).take("p", "k"), { code: "tls", outcome: "not_applied" });
});

test("a slow lookup delays no call, is not repeated, and serves a later call", async (t) => {
  const node = await fakeNode(t);
  const { mock } = t.mock.method(dns, "lookup", () => {});
  const named = { url: node.url.replace("127.0.0.1", "node.invalid") };
  const client = connect(t, [named], { timeoutMs: 200, onUnavailable: "open" });
  for (let i = 0; i < 2; i++) assert.equal((await client.take("p", "k")).source, "open");
  assert.equal(mock.callCount(), 1);
  const [, { all }, finish] = mock.calls[0].arguments;
  finish(null, all ? [{ address: "127.0.0.1", family: 4 }] : "127.0.0.1", 4);
  await eventually(async () => assert.equal((await client.take("p", "k")).source, "store"));
});

test("a store that has been slow doesn't delay leaving a frozen node", async (t) => {
  const nodes = await fakeNodes(t, ...Array(3).fill({ callDelayMs: 1200 }));
  const client = connect(t, nodes, { timeoutMs: 20_000 });
  await Promise.all(Array.from({ length: 20 }, () => client.peek("p", "k")));
  const before = callCounts(nodes);
  await client.peek("p", "k");
  const inUse = nodes.find((node, i) => node.calls.length > before[i]);
  for (const node of nodes) node.callDelayMs = 0;
  Object.assign(inUse, FROZEN);
  const start = performance.now();
  await client.peek("p", "k");
  assert.ok(performance.now() - start < 2500, "it has waited for several usual answers");
});

test("behind one address, an outage costs about one connection a second", async (t) => {
  const [node] = await fakeNodes(t, { refusals: Infinity, ready: false });
  const client = connect(t, [node], { timeoutMs: 300, onUnavailable: "open" });
  const start = performance.now();
  for (let i = 0; i < 100; i++, await sleep(10)) await client.take("p", "k");
  assert.ok(node.calls.length >= 100);
  assert.ok(node.connections <= 2 * (5 + (performance.now() - start) / 1000), `${node.connections} connections`);
});

test("clients that leave the same node spread over the others", async (t) => {
  const nodes = await fakeNodes(t, { refusals: Infinity }, {}, {});
  for (const random of [0.1, 0.2]) {
    t.mock.method(Math, "random", () => random, { times: 1 });
    const client = new Client({ endpoints: nodes.map((node) => node.url) });
    await client.take("p", "k").finally(() => client.close());
  }
  assert.deepEqual(callCounts(nodes), [2, 1, 1]);
});

for (const timeoutMs of [20_000, 20_001]) {
  test(`a poll's id is disposable unless that cuts its retries short: ${timeoutMs} ms`, async (t) => {
    const [node] = await fakeNodes(t, { decision: { ...DECISION, allowed: false, retry_after_ms: 10 } });
    const waiting = connect(t, [node], { timeoutMs }).withPermit("p", "k", { maxWaitMs: 60_000 }, () => {});
    await eventually(() => assert.ok(node.calls.length >= 3));
    node.decision = DECISION;
    await waiting;
    const [first, ...polls] = node.calls.map((call) => call.request_id.startsWith("disposable:"));
    assert.deepEqual([first, new Set(polls)], [false, new Set([timeoutMs <= 20_000])]);
  });
}

test("a call succeeds after a firewall has forgotten the connections to all nodes", async (t) => {
  const nodes = await fakeNodes(t, {}, {}, {});
  const client = connect(t, nodes, { timeoutMs: 5000 });
  for (const serving of nodes) { // the client gets several idle connections to each
    for (const node of nodes) node.refusals = node === serving ? 0 : Infinity;
    await Promise.all(Array.from({ length: 8 }, () => client.peek("p", "k")));
  }
  for (const node of nodes) Object.assign(node, { refusals: 0 }).forgetConnections();
  assert.equal((await client.take("p", "k")).allowed, true);
});

test("a silent load balancer gets about one probe a second, after the first few", async (t) => {
  const node = await fakeNode(t, FROZEN);
  await assert.rejects(connect(t, [node], { timeoutMs: 4000 }).peek("p", "k"));
  assert.ok(node.probes <= 20, `${node.probes} probes`);
});

test("behind one address, a client leaves a node that gets slower and slower, but only seldom", async (t) => {
  const node = await fakeNode(t, { answersProbes: false }); // so that no attempt is left before its answer
  const client = connect(t, [node], { timeoutMs: 5000 });
  for (node.callDelayMs of [0, 250, 400, 600]) await client.peek("p", "k");
  const sockets = [];
  for (node.callDelayMs of [750, 750, 750, 750]) {
    await client.peek("p", "k");
    sockets.push(node.lastSocket);
  }
  assert.equal(new Set(sockets).size, 2);
});
