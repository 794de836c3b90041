// Makes the calls of bench/features in the repository's root, whose scripts.go describes the protocol.
import { writeSync } from "node:fs";
import { createInterface } from "node:readline";
import { Client } from "../dist/index.js";

const [callers, count, customers] = process.argv.slice(2).map(Number);
const client = new Client({ endpoints: [process.env.RLSTORE_ENDPOINTS], timeoutMs: 60_000 });
let keys = 0;

const operations = {
  take: ({ policy, also }, key) => client.take(policy, key, also ? { also: [{ policy: also, key }] } : {}),
  peek: ({ policy }, key) => client.peek(policy, key),
  refund: ({ policy }, key) => client.refund(policy, key),
  reserve: ({ policy }, key) => client.withReservation(policy, key, 2, (reservation) => reservation.commit(1)),
  permit: ({ policy }, key) => client.withPermit(policy, key, {}, () => {}),
};

for await (const line of createInterface(process.stdin)) {
  const call = JSON.parse(line);
  let left = count;
  let denials = 0;
  const caller = async () => {
    while (left-- > 0) {
      const result = await operations[call.op](call, `{c${keys++ % customers}}k`);
      if (result?.allowed === false) denials++;
    }
  };
  await Promise.all(Array.from({ length: callers }, caller));
  writeSync(3, `${denials}\n`);
}
await client.close();
