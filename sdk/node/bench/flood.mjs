// A caller for `make compare COMPARE="-measure flood"`. It sends 200 honest takes a second beside a flood from 20 keys,
// and prints the median wait of the honest ones in milliseconds.
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "../dist/index.js";

const HONEST_PER_MS = 0.2;
const FLOOD_KEYS = 20;

const [urls, policy, floodRate, seconds] = process.argv.slice(2);
const client = new Client({ endpoints: urls.split(","), timeoutMs: 60_000 });
const honest = [];

async function measure(key) {
  const began = performance.now();
  if (!(await client.take(policy, key)).allowed) throw new Error(`the honest key ${key} was denied`);
  return performance.now() - began;
}

await measure(`first:${process.pid}`);
const start = performance.now();
for (let flooded = 0, elapsed = 0; elapsed < seconds * 1000; elapsed = performance.now() - start) {
  for (; flooded < (elapsed * floodRate) / 1000; flooded++) {
    client.take(policy, `flood:${flooded % FLOOD_KEYS}`).catch(() => {}); // in an overload, they may time out
  }
  while (honest.length < elapsed * HONEST_PER_MS) honest.push(measure(`honest:${process.pid}:${honest.length}`));
  await sleep(1);
}
const waits = (await Promise.all(honest)).slice(honest.length / 5).sort((a, b) => a - b); // without the warm-up
console.log(waits[waits.length >> 1]);
await client.close();
