// Customers with several API keys.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { after, test } from "node:test";
import express from "express";
import { rateLimit } from "rlstore/express";
import { binary, startNode } from "./node.mjs";
import { blockWith } from "./readme.mjs";
import { serve } from "./serve.mjs";

const GUIDE = "../../../docs/sell-an-api.md";

const node = await startNode();
after(() => node.stop());
const { client } = node;
const input = blockWith("# saas.yaml", GUIDE);
execFileSync(binary, ["policy", "apply", "-f", "-", "--endpoints", node.url], { input });

test("a tag covers all keys of one customer", async () => {
  async function limits() {
    const decisions = await Promise.all(["{acme}", "{acme}k1", "{acme2}k1"].map((key) => client.take("per-key", key)));
    return decisions.map((decision) => (decision.allowed ? decision.limit : "denied"));
  }
  const trial = await client.setTagPlan("per-key", "acme", "pro", { ttlMs: 3_600_000, reason: "a trial" });
  assert.deepEqual([trial.key, trial.reason, trial.expiresInMs > 0], ["{acme}*", "a trial", true]);
  assert.deepEqual(await limits(), [600, 600, 60]);
  assert.equal((await client.banTag("per-key", "acme", { reason: "fraud" })).reason, "fraud");
  assert.deepEqual(await limits(), ["denied", "denied", 60]);
  await client.liftTagBan("per-key", "acme");
  assert.deepEqual(await limits(), [600, 600, 60]);
  await client.setOverride("per-key", { key: trial.key, action: "deny" });
  await assert.rejects(client.removeTagOverride("per-key", "acme"), { code: "conflict" });
  await client.removeTagOverride("per-key", "acme", { action: "deny" });
  assert.deepEqual(await limits(), [600, 600, 60]);
  await client.removeTagOverride("per-key", "acme", { kind: "plan" });
  assert.deepEqual(await limits(), [60, 60, 60]);
  await assert.rejects(client.setPlan("per-key", trial.key, "pro"), /would match other keys/);
  await assert.rejects(client.banTag("per-key", "acme", { ttl_seconds: 60 }), /use ttlMs/);
});

test("a tag can't reach other customers", async () => {
  const calls = { setTagPlan: ["pro"], removeTagOverride: [], banTag: [], liftTagBan: [] };
  for (const tag of ["", undefined, "a*", "{acme}", "acme}k"]) {
    for (const [method, rest] of Object.entries(calls)) {
      await assert.rejects(client[method]("per-key", tag, ...rest), { code: "invalid-request", message: /tag must/ });
    }
  }
});

test("the guide's middleware limits each API key, and all of a customer's keys together", async (t) => {
  const router = express().use((request, response, next) => {
    request.apiKey = { customer: request.get("customer"), id: request.get("id") };
    next();
  });
  const code = blockWith("apiKey.customer", GUIDE).replace(/^import .*/, "");
  new Function("app", "rateLimit", "client", code)(router, rateLimit, client);
  const app = await serve(t, router.get("/", (request, response) => response.end()));
  const status = async (customer, id) => (await app.get({ customer, id })).status;
  const billed = async () => (await client.peek("per-customer", "{globex}")).used;

  let served = 0;
  while (served < 200 && (await status("globex", "k1")) === 200) served++;
  assert.ok(served >= 60 && served < 200, `one key was served ${served} requests`); // the window slides
  assert.equal(await billed(), served);

  await client.take("per-customer", "{globex}", { cost: 999 - served });
  assert.deepEqual([await status("globex", "k2"), await status("globex", "k3")], [200, 429]);
  assert.equal(await status("initech", "k3"), 200);

  for (const policy of ["per-key", "per-customer"]) await client.setTagPlan(policy, "globex", "pro");
  assert.deepEqual([await status("globex", "k1"), await status("globex", "k3")], [200, 200]);
  await client.take("per-customer", "{globex}", { cost: 50_000 - (await billed()) });
  assert.equal(await status("globex", "k4"), 429);
});
