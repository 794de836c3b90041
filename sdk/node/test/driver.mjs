// Runs the calls of the shared scenarios (see ../../TESTING.md): one JSON object per line, in and out.
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { rateLimit } from "../dist/fetch.js";
import { Client, DeniedError, RlstoreError } from "../dist/index.js";

class WorkFailed extends Error {}
class Left extends Error {}

let callers = new AbortController(); // of the calls in progress

const answer = (result, { remaining, source, receipt, credits, balance, plan, replaced, key, budgets } = {}) => ({
  result, remaining, source, receipt, plan,
  replaced: replaced?.map((each) => each.plan ?? each.action ?? each.kind).join(),
  credits: credits ?? balance,
  key: budgets && key,
  budgets: budgets?.map((budget) => budget.remaining),
});

async function work(call, signal, { decision, commit }) {
  await sleep(call.hold_ms ?? 0, undefined, { signal }).catch(() => signal.throwIfAborted());
  if (call.commit !== undefined) await commit(call.commit);
  if (call.fail) throw new WorkFailed();
  return answer("allowed", decision);
}

// The client doesn't repeat an attempt that has timed out on a busy machine.
function edit(send) {
  const again = (error) => (error.outcome === "unknown" ? edit(send) : failure(error));
  return send().then((override) => answer("ok", override), again);
}

/** Passes a mock request through the middleware, with the bindings of Hono's server. */
async function visit(client, { policy, peer, forwarded_for: forwardedFor }) {
  const incoming = { socket: { remoteAddress: peer }, headers: { "x-forwarded-for": forwardedFor } };
  const handler = rateLimit(client, { policy, address: () => peer }, () => new Response());
  const { status } = await handler(new Request("http://localhost/"), { incoming });
  return { result: String(status) };
}

async function run(client, call) {
  const { op, policy, key, cost, receipt, also, priority, limits, kind, action } = call;
  const { ttl_ms: ttlMs, on_expiry: onExpiry, max_wait_ms: maxWaitMs } = call;
  const { signal } = callers;
  const scope = (held) => work(call, signal, held);
  switch (op) {
    case "take": {
      const decision = await client.take(policy, key, { cost, also, priority, maxWaitMs, signal });
      return answer(decision.allowed ? "allowed" : "denied", decision);
    }
    case "atomic": {
      const takes = [{ policy, key }, ...(call.with ?? [])].map((budget) => ({ ...budget, cost }));
      const [first] = await client.takeBatch(takes, { atomic: true });
      if (first instanceof Error) throw first;
      return answer(first.allowed ? "allowed" : "denied", first);
    }
    case "peek":
      return answer("ok", await client.peek(policy, key, { also, priority }));
    case "refund":
      return answer("ok", await client.refund(policy, key, { cost, receipt, also, priority }));
    case "reserve":
      return client.withReservation(policy, key, { cost, ttlMs, onExpiry, also, priority, maxWaitMs, signal }, scope);
    case "permit":
      return client.withPermit(policy, key, { ttlMs, also, priority, maxWaitMs, signal }, scope);
    case "pause":
      return answer("ok", await client.pause(policy, key, { durationMs: call.duration_ms }));
    case "set_plan":
      return edit(() => client.setPlan(policy, key, call.plan, { ttlMs, then: call.then }));
    case "set_override":
      return edit(() => client.setOverride(policy, { key, plan: call.plan, limits, action, ttlMs }));
    case "remove_override":
      return edit(() => client.removeOverride(policy, { key, kind, action }));
    case "ban":
      return edit(() => client.ban(policy, key, { ttlMs }));
    case "lift_ban":
      return edit(() => client.liftBan(policy, key));
    case "get_plan":
      return answer("ok", await client.getPlan(policy, key));
    case "add_credits":
      return answer("ok", await client.addCredits(policy, key, { id: call.grant, amount: call.amount }));
    case "void_credits":
      return answer("ok", await client.voidCredits(policy, key, call.grant));
    case "credits":
      return answer("ok", await client.credits(policy, key));
    case "visit":
      return visit(client, call);
    case "leave":
      callers.abort(new Left());
      callers = new AbortController();
      return { result: "ok" };
    case "close":
      await client.close();
      return { result: "ok" };
    default:
      throw new Error(`unknown op ${op}`);
  }
}

function failure(error) {
  if (error instanceof WorkFailed) return { result: "failed" };
  if (error instanceof Left) return { result: "left" };
  if (error instanceof DeniedError) return answer("denied", error.decision);
  if (error instanceof RlstoreError) return { result: error.outcome, code: error.code, message: error.message };
  throw error;
}

let client;
for await (const line of createInterface({ input: process.stdin })) {
  const message = JSON.parse(line);
  if (client) {
    run(client, message).catch(failure).then((result) => console.log(JSON.stringify({ id: message.id, ...result })));
    continue;
  }
  client = new Client({
    endpoints: message.endpoints,
    token: message.token,
    ca: message.ca_file ? readFileSync(message.ca_file) : undefined,
    timeoutMs: message.timeout_ms,
    onUnavailable: message.on_unavailable,
  });
}
await client?.close();
