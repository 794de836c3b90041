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
import { promisify } from "node:util";
import { Client } from "rlstore";
import { Cluster } from "../dist/transport/cluster.js";
import { binary, eventually, freeAddress, listen, startNode } from "./node.mjs";
import { gate } from "./serve.mjs";

const MAX_IN_FLIGHT = 32;

const node = await startNode();
after(() => node.stop());
mock.method(process, "emitWarning", () => {});
await node.send("PUT", "/v1/policies/chat", { limits: [{ algorithm: "concurrency", max: 1 }] });
await node.send("PUT", "/v1/policies/api", { limits: [{ rate: 10, per: "24h" }] });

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

/** Returns a function that reports the most requests in flight so far. Each needs a connection. */
function watchRequests(t) {
  const { post } = Cluster.prototype;
  let inFlight = 0;
  let most = 0;
  t.mock.method(Cluster.prototype, "post", function (...args) {
    most = Math.max(most, ++inFlight);
    return post.apply(this, args).finally(() => inFlight--);
  });
  return () => most;
}

test("a flood of permits shares a few connections", async (t) => {
  const client = connect(t, [(await startProxy(t)).url]);
  const most = watchRequests(t);
  const flooder = randomUUID();
  assert.deepEqual(new Set(await times(900, () => visit(client, flooder))), new Set(["store"]));
  assert.ok(most() < MAX_IN_FLIGHT / 2, `${most()} requests in flight`);
});

test("a burst of calls that can't share a request doesn't open a connection each", async (t) => {
  const client = connect(t, [(await startProxy(t)).url]);
  const most = watchRequests(t);
  await times(100, () => client.pause("chat", randomUUID(), { durationMs: 1 }));
  assert.equal(most(), MAX_IN_FLIGHT);
});

test("permits that wait at the node hold up neither a release nor a take", async (t) => {
  const proxy = await startProxy(t);
  const client = connect(t, [proxy.url]);
  t.mock.method(Cluster.prototype, "attemptMs", () => 30_000); // so that each call keeps its connection
  const [flooder, holder, mayAnswer] = [randomUUID(), randomUUID(), gate()];
  proxy.beforeCall = (body) => body.includes(flooder) && mayAnswer;
  let flood;
  let take;
  await client.withPermit("chat", holder, { ttlMs: 600_000 }, () => {
    flood = times(2100, () => visit(client, flooder)); // more than may be in flight
    take = client.take("api", holder);
  });
  assert.equal((await node.client.peek("chat", holder)).remaining, 1);
  assert.ok((await take).allowed);
  mayAnswer.open();
  assert.deepEqual(new Set(await flood), new Set(["store"]));
});

test("batched permits fail open in a real outage, and the client recovers", async (t) => {
  const proxy = await startProxy(t, { beforeHandshake: never });
  const client = connect(t, [proxy.url], { timeoutMs: 500, onUnavailable: "open" });
  assert.deepEqual(new Set(await times(300, () => visit(client, "k"))), new Set(["open"]));
  assert.ok(proxy.connections < 150, `${proxy.connections} connections`);
  proxy.beforeHandshake = undefined;
  await eventually(async () => assert.equal(await visit(client, randomUUID()), "store"));
});

test("batched permits leave a frozen node and a closed port", async (t) => {
  const [frozen, working] = [await startProxy(t, { beforeHandshake: never }), await startProxy(t)];
  const random = t.mock.method(Math, "random", () => 0); // keeps the order of the endpoints
  const client = connect(t, [frozen.url, `https://${await freeAddress()}`, working.url]);
  random.mock.restore();
  const flooder = randomUUID();
  assert.deepEqual(new Set(await times(300, () => visit(client, flooder))), new Set(["store"]));
  assert.ok(frozen.connections < 2 * MAX_IN_FLIGHT, `${frozen.connections} connections`);
});
