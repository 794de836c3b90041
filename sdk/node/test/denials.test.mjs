import assert from "node:assert/strict";
import { after, test } from "node:test";
import { Client } from "../dist/index.js";
import { eventually, startNode } from "./node.mjs";
import { startRelay } from "./relay.mjs";

const node = await startNode();
const { client } = node;
await node.send("PUT", "/v1/policies/ip", { remember_denials: "10s", limits: [{ rate: 1, per: "1h" }] });
after(() => node.stop());

const takes = (n, key, options) => Promise.all(Array.from({ length: n }, () => client.take("ip", key, options)));

test("a flood is denied from memory, and its next take reports it", async () => {
  await takes(6, "a", { headers: true });
  const flood = await takes(1000, "a", { headers: true });
  assert.deepEqual(new Set(flood.map(({ allowed, source }) => `${allowed} ${source}`)), new Set(["false remembered"]));
  await eventually(async () => {
    const { retryAfterMs, headers } = await client.take("ip", "a", { headers: true });
    assert.ok(retryAfterMs < 3_599_000);
    assert.equal(headers["Retry-After"], String(Math.ceil(retryAfterMs / 1000)));
    assert.equal(headers.RateLimit, `"default";r=0;t=${headers["Retry-After"]};a=0;w=${headers["Retry-After"]}`);
  });
  assert.equal((await client.take("ip", "a", { priority: true })).source, "store");
  const { keys } = await node.send("GET", "/v1/top?by=denied");
  assert.ok(keys[0].key === "a" && keys[0].denied > 1005, JSON.stringify(keys));
});

test("the client forgets a key that it refunds or resets", async () => {
  for (const [key, giveTokens] of Object.entries({ b: client.refund, c: client.reset })) {
    await takes(10, key);
    await giveTokens.call(client, "ip", key);
    assert.ok((await client.take("ip", key)).allowed);
  }
});

test("a ban that a node repeats holds in an outage, and ends at once for the client that lifts it", async (t) => {
  const doc = { remember_denials: "10s", on_unavailable: "open", limits: [{ rate: 9, per: "1h" }] };
  await node.send("PUT", "/v1/policies/open", doc);
  await client.ban("open", "k");
  for (let i = 0; i < 10; i++) await client.take("open", "k");

  const relay = await startRelay(t, node);
  const other = new Client({ endpoints: [relay.url], onUnavailable: "policy", timeoutMs: 1000, onError() {} });
  assert.equal((await other.take("open", "k")).source, "remembered");
  relay.mode = "dropping";
  assert.equal((await other.take("open", "k")).allowed, false);
  await other.close();

  await client.liftBan("open", "k");
  assert.ok((await client.take("open", "k")).allowed);
});
