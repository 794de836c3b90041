// Makes the calls of bench/features in the repository's root, whose scripts.go describes the protocol.
import { writeSync } from "node:fs";
import { createInterface } from "node:readline";
import { Client } from "../dist/index.js";

const [callers, count, customers] = process.argv.slice(2).map(Number);
const client = new Client({ endpoints: [process.env.RLSTORE_ENDPOINTS], timeoutMs: 60_000 });
let keys = 0;

const operations = {
  take: ({ policy, also }, key) => client.take(policy, key, also ? { also: [{ policy: also, key }] } : {}),
  atomic: async ({ policy, also }, key) => {
    const takes = [policy, also].map((name) => ({ policy: name, key }));
    const [result] = await client.takeBatch(takes, { atomic: true });
    if (result instanceof Error) throw result;
    return result;
  },
  peek: ({ policy }, key) => client.peek(policy, key),
  refund: ({ policy }, key) => client.refund(policy, key),
  reserve: ({ policy }, key, wait) =>
    client.withReservation(policy, key, { cost: 2, ...wait }, (reservation) => reservation.commit(1)),
  permit: ({ policy }, key, wait) => client.withPermit(policy, key, wait, () => {}),
};

for await (const line of createInterface(process.stdin)) {
  const call = JSON.parse(line);
  let left = count;
  let denials = 0;
  const caller = async () => {
    while (left-- > 0) {
      const key = call.waits ? "jobs" : `{c${keys++ % customers}}k`;
      const result = await operations[call.op](call, key, call.waits ? { maxWaitMs: 60_000 } : {});
      if (result?.allowed === false) denials++;
    }
  };
  await Promise.all(Array.from({ length: callers }, caller));
  writeSync(3, `${denials}\n`);
}
await client.close();
