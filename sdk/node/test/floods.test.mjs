// One visitor makes hundreds of permit calls over TLS. A proxy in front of a real node counts connections.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { mkdtempSync, readFileSync, rmSync } from "node:fs";
import { createServer } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { after, mock, test } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import { Client, NotAppliedError } from "rlstore";
import { Clock } from "../dist/transport/clock.js";
import { Cluster } from "../dist/transport/cluster.js";
import { Endpoint } from "../dist/transport/endpoint.js";
import { Health } from "../dist/transport/health.js";
import { ConnectionQueue } from "../dist/transport/queue.js";
import { binary, eventually, freeAddress, listen, startNode } from "./node.mjs";
import { gate } from "./serve.mjs";

const MAX_HANDSHAKES = 16;

const node = await startNode();
after(() => node.stop());
mock.method(process, "emitWarning", () => {});
await node.send("PUT", "/v1/policies/chat", { limits: [{ algorithm: "concurrency", max: 1 }] });

const dir = mkdtempSync(join(tmpdir(), "rlstore-certs-"));
after(() => rmSync(dir, { recursive: true }));
for (const args of [["ca"], ["node", "n1", "--host", "127.0.0.1"]]) {
  await promisify(execFile)(binary, ["cert", ...args, "--dir", dir]);
}
const [ca, cert, key] = ["ca/ca.crt", "n1/tls.crt", "n1/tls.key"].map((name) => readFileSync(join(dir, name)));

/** Starts a TLS proxy. Each handshake waits for what `beforeHandshake` returns, and each call for `beforeCall`. */
async function startProxy(t, hooks = {}) {
  const proxy = { connections: 0, ...hooks };
  const server = createServer({ cert, key }, async (request, response) => {
    try {
      const body = await text(request);
      if (request.url === "/readyz") return response.end();
      await proxy.beforeCall?.(body);
      const headers = { "Content-Type": "application/json" };
      const answer = await fetch(node.url + request.url, { method: "POST", headers, body });
      response.writeHead(answer.status, headers).end(await answer.text());
    } catch {
      response.destroy(); // the client has given up, or the node has stopped
    }
  });
  const [shakeHands] = server.listeners("connection");
  server.removeAllListeners("connection").on("connection", async (socket) => {
    t.after(() => socket.destroy());
    socket.on("error", () => {});
    proxy.connections++;
    await proxy.beforeHandshake?.();
    shakeHands.call(server, socket);
  });
  t.after(() => server.close());
  return Object.assign(proxy, { url: `https://${await listen(server)}` });
}

function connect(t, endpoints, options) {
  const client = new Client({ endpoints, ca, timeoutMs: 60_000, onError() {}, ...options });
  t.after(() => client.close());
  return client;
}

/** Asks for a permit as the middleware does, and returns the source of its decision. */
async function visit(client, visitor) {
  const { decision, hold } = await client.internal.acquire("chat", visitor, {});
  await hold?.release();
  return decision.source;
}

const times = (count, call) => Promise.all(Array.from({ length: count }, call));
const never = () => new Promise(() => {});

test("a flood shares its connections, and other calls overtake it", async (t) => {
  const proxy = await startProxy(t);
  const client = connect(t, [proxy.url]);
  const [flooder, isHeld, mayRelease] = [randomUUID(), gate(), gate()];
  const holder = client.withPermit("chat", flooder, {}, () => Promise.all([isHeld.open(), mayRelease]));
  await isHeld;
  let answered = 0;
  const flood = times(900, () => visit(client, flooder).then(() => answered++));
  mayRelease.open();
  await Promise.all([holder, visit(client, randomUUID()), client.peek("chat", randomUUID())]);
  assert.ok(answered < 450, `they waited for ${answered} calls`);
  await flood;
  assert.ok(proxy.connections < 450, `${proxy.connections} connections`);
});

test("calls that wait at the node block neither more calls, as a distant client needs, nor a release", async (t) => {
  const proxy = await startProxy(t);
  const client = connect(t, [proxy.url]);
  t.mock.method(Cluster.prototype, "attemptMs", () => 30_000); // so that each call keeps its connection
  const [flooder, holder, mayAnswer, waiting] = [randomUUID(), randomUUID(), gate(), new Set()];
  proxy.beforeCall = (body) => body.includes(flooder) && waiting.add(body) && mayAnswer;
  let flood;
  await client.withPermit("chat", holder, { ttlMs: 600_000 }, async () => {
    flood = times(100, () => visit(client, flooder));
    await eventually(() => assert.equal(waiting.size, 100));
  });
  assert.equal((await node.client.peek("chat", holder)).remaining, 1);
  mayAnswer.open();
  assert.deepEqual(new Set(await flood), new Set(["store"]));
});

test("time in the queue is no outage while the cluster answers", async (t) => {
  const proxy = await startProxy(t, { beforeCall: () => sleep(30) });
  const client = connect(t, [proxy.url], { timeoutMs: 2000, onUnavailable: "open" });
  const timedOut = t.mock.method(Health.prototype, "timedOut");
  // One call at a time gets a connection, so the last of them waits for longer than the timeout.
  let isBusy = false;
  const { post } = Endpoint.prototype;
  t.mock.getter(Endpoint.prototype, "hasRoom", () => !isBusy);
  t.mock.method(Endpoint.prototype, "post", function (...args) {
    isBusy = true;
    return post.apply(this, args).finally(() => (isBusy = false));
  });
  const flooder = randomUUID();
  assert.deepEqual(new Set(await times(100, () => visit(client, flooder))), new Set(["store"]));
  assert.equal(timedOut.mock.callCount(), 0);
});

test("while the cluster is unresponsive, time in the queue counts toward the timeout", async (t) => {
  let [now, hasRoom] = [0, false];
  t.mock.method(Clock.prototype, "now", () => now);
  t.mock.getter(Endpoint.prototype, "hasRoom", () => hasRoom);
  const { wake } = ConnectionQueue.prototype;
  t.mock.method(ConnectionQueue.prototype, "wake", function () {
    [now, hasRoom] = [now + 400, true]; // each attempt waits for other calls' handshakes
    wake.call(this);
  });
  const cluster = new Cluster([node.url], 900, {});
  t.after(() => cluster.close());
  const timesLeft = [];
  const attempt = async (deadline) => {
    hasRoom = false;
    if (timesLeft.push(deadline - now) === 1) throw new NotAppliedError("no-leader", "try again", { retryable: true });
  };
  await cluster.retry("idempotent", attempt, Infinity, '{"key":"k"}');
  assert.deepEqual(timesLeft, [500, 100]);
});

test("a completed handshake shows that the cluster responds, as a new client needs in a burst", async (t) => {
  const [hasArrived, mayAnswer] = [gate(), gate()];
  const proxy = await startProxy(t, { beforeCall: () => Promise.all([hasArrived.open(), mayAnswer]) });
  const answered = t.mock.method(ConnectionQueue.prototype, "answered");
  const visited = visit(connect(t, [proxy.url]), randomUUID());
  await hasArrived;
  const beforeTheAnswer = answered.mock.callCount();
  mayAnswer.open();
  assert.equal(await visited, "store");
  assert.ok(beforeTheAnswer > 0);
});

test("after a failure, a load balancer's handshakes no longer extend the wait", async (t) => {
  const proxy = await startProxy(t, { beforeCall: () => Promise.reject(new Error("no node is up")) });
  const answered = t.mock.method(ConnectionQueue.prototype, "answered");
  const client = connect(t, [proxy.url], { timeoutMs: 3000 }); // closing the client waits for the call
  visit(client, randomUUID()).catch(() => {});
  await eventually(() => assert.ok(proxy.connections > 4));
  assert.equal(answered.mock.callCount(), 1);
});

test("queued calls fail open in a real outage, and the client recovers", async (t) => {
  const proxy = await startProxy(t, { beforeHandshake: never });
  const client = connect(t, [proxy.url], { timeoutMs: 500, onUnavailable: "open" });
  assert.deepEqual(new Set(await times(300, () => visit(client, "k"))), new Set(["open"]));
  assert.ok(proxy.connections < 150, `${proxy.connections} connections`);
  proxy.beforeHandshake = undefined;
  await eventually(async () => assert.equal(await visit(client, randomUUID()), "store"));
});

test("queued calls leave a frozen node and a closed port", async (t) => {
  const [frozen, working] = [await startProxy(t, { beforeHandshake: never }), await startProxy(t)];
  const random = t.mock.method(Math, "random", () => 0); // keeps the order of the endpoints
  const client = connect(t, [frozen.url, `https://${await freeAddress()}`, working.url]);
  random.mock.restore();
  const flooder = randomUUID();
  assert.deepEqual(new Set(await times(300, () => visit(client, flooder))), new Set(["store"]));
  assert.ok(frozen.connections < 4 * MAX_HANDSHAKES, `${frozen.connections} connections`);
});
