// Runs the calls of the shared scenarios (see ../../README.md): one JSON object per line, in and out.
import { readFileSync } from "node:fs";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { Client, DeniedError, RlstoreError } from "../dist/index.js";

class WorkFailed extends Error {}

const answer = (result, { remaining, source, receipt }) => ({ result, remaining, source, receipt });

async function work(call, { decision, commit }) {
  await sleep(call.hold_ms ?? 0);
  if (call.commit !== undefined) await commit(call.commit);
  if (call.fail) throw new WorkFailed();
  return answer("allowed", decision);
}

async function run(client, call) {
  const { op, policy, key, cost, receipt, ttl_ms: ttlMs } = call;
  switch (op) {
    case "take": {
      const decision = await client.take(policy, key, { cost });
      return answer(decision.allowed ? "allowed" : "denied", decision);
    }
    case "peek":
      return answer("ok", await client.peek(policy, key));
    case "refund":
      return answer("ok", await client.refund(policy, key, { cost, receipt }));
    case "reserve":
      return client.withReservation(policy, key, { cost, ttlMs }, (reservation) => work(call, reservation));
    case "permit":
      return client.withPermit(policy, key, { ttlMs }, (permit) => work(call, permit));
    case "close":
      await client.close();
      return { result: "ok" };
    default:
      throw new Error(`unknown op ${op}`);
  }
}

function failure(error) {
  if (error instanceof WorkFailed) return { result: "failed" };
  if (error instanceof DeniedError) return answer("denied", error.decision);
  if (error instanceof RlstoreError) return { result: error.outcome, code: error.code };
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
