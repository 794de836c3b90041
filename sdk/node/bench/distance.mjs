// A caller for `make compare COMPARE="-measure distance"`. bench/compare/openloop describes its input and output.
import { once } from "node:events";
import { createInterface } from "node:readline";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "../dist/index.js";

const FAILED = -1;
const FIRST_TAKES = 32;

const [url, policy] = process.argv.slice(2);
const client = new Client({ endpoints: [url] });
let hasFailed = false;

async function measure(key) {
  const began = performance.now();
  try {
    const decision = await client.take(policy, key);
    return decision.allowed && decision.source === "store" ? performance.now() - began : FAILED;
  } catch (error) {
    if (!hasFailed) console.error(String(error));
    hasFailed = true;
    return FAILED;
  }
}

async function play(prefix, plan) {
  const takes = [];
  const start = performance.now();
  for (const [i, at] of plan.entries()) {
    const wait = start + at - performance.now();
    if (wait > 0) await sleep(wait);
    takes.push(measure(`${prefix}:${process.pid}:${i}`));
  }
  return Promise.all(takes);
}

await play("first", Array(FIRST_TAKES).fill(0));
console.log("ready");
const [line] = await once(createInterface({ input: process.stdin }), "line");
console.log(JSON.stringify(await play("take", JSON.parse(line))));
await client.close();
