// Prints the CPU time that the middleware adds to a request in each framework, and compares it with
// rate-limiter-flexible on Redis. It starts its own node and Redis, which RLSTORE_BIN and REDIS_SERVER can name.
import { fork, spawn } from "node:child_process";
import { once } from "node:events";
import { connect } from "node:net";
import { parseArgs } from "node:util";
import { eventually, freeAddress, startNode } from "../test/node.mjs";

const { values: flags } = parseArgs({
  options: {
    frameworks: { type: "string", default: "fastify,express,hono" },
    connections: { type: "string", default: "64" },
    requests: { type: "string", default: "100" }, // per connection, route and round
    rounds: { type: "string", default: "21" },
  },
});
const WARM_UP_ROUNDS = 3;
const ROUTES = ["bare", "rlstore", "peer"];

/** Sends requests one after the other. It bypasses node:http, to leave the CPUs to the server. */
function visit(port, route, visitor) {
  return new Promise((resolve, reject) => {
    let left = Number(flags.requests);
    let response = "";
    const socket = connect(port, "127.0.0.1").setEncoding("latin1");
    const send = () => socket.write(`GET /${route} HTTP/1.1\r\nHost: bench\r\nX-User: ${visitor}:${left}\r\n\r\n`);
    socket.on("connect", send).on("error", reject).on("data", (chunk) => {
      response += chunk;
      if (!response.includes("\r\n\r\n")) return;
      const isLimited = /^ratelimit: /im.test(response);
      if (!response.startsWith("HTTP/1.1 200") || isLimited === (route === "bare")) {
        return socket.destroy(new Error(`unexpected response for /${route}: ${response}`));
      }
      if (!response.endsWith("\r\n\r\nok")) return;
      response = "";
      if (--left > 0) send();
      else socket.end(resolve);
    });
  });
}

/** Returns the server's CPU time per request in microseconds, by route, for each round. */
async function measure(framework, nodeUrl, redisAddress) {
  const server = fork(new URL("middleware-server.mjs", import.meta.url), [framework, nodeUrl, redisAddress]);
  const reply = async () => (await once(server, "message"))[0];
  const cpuTime = () => server.send("cpu") && reply();
  const port = await reply();
  const visitors = Array.from({ length: Number(flags.connections) }, (_, i) => i);
  const rounds = [];
  for (let i = 0; i < WARM_UP_ROUNDS + Number(flags.rounds); i++) {
    const round = {};
    // Each route collects some of its predecessor's garbage, so the order alternates.
    for (const route of i % 2 ? ROUTES : [ROUTES[0], ...ROUTES.slice(1).reverse()]) {
      const before = await cpuTime();
      await Promise.all(visitors.map((visitor) => visit(port, route, visitor)));
      round[route] = ((await cpuTime()) - before) / visitors.length / Number(flags.requests);
    }
    rounds.push(round);
  }
  server.disconnect();
  return rounds.slice(WARM_UP_ROUNDS);
}

const quantile = (numbers, share) => numbers.toSorted((a, b) => a - b)[Math.floor(numbers.length * share)];
const printRow = (name, ...cells) => console.log(name.padEnd(10) + cells.map((cell) => cell.padStart(16)).join(""));

function report(framework, rounds) {
  const added = (route) => rounds.map((round) => round[route] - round.bare);
  const [ours, theirs] = [added("rlstore"), added("peer")];
  const medians = [rounds.map((round) => round.bare), ours, theirs].map((times) => quantile(times, 0.5).toFixed(1));
  const ratios = ours.map((time, i) => time / theirs[i]);
  const [low, median, high] = [0.25, 0.5, 0.75].map((share) => quantile(ratios, share).toFixed(2));
  printRow(framework, ...medians, median, `${low} to ${high}`);
}

for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => process.exit(1)); // stops the node and Redis

const redisAddress = await freeAddress();
const [host, port] = redisAddress.split(":");
const redisArgs = ["--bind", host, "--port", port, "--save", ""];
const redis = spawn(process.env.REDIS_SERVER ?? "redis-server", redisArgs, { stdio: "ignore" });
await once(redis, "spawn").catch((error) => {
  console.log(`The Node.js middleware was not measured: ${error.message}; set REDIS_SERVER`);
  process.exit();
});
process.once("exit", () => redis.kill());
await eventually(() => once(connect(port, host).end(), "connect"));

const node = await startNode();
try {
  // Like Redis, a soft policy doesn't wait for the disk.
  await node.send("PUT", "/v1/policies/bench", { mode: "soft", limits: [{ rate: 1_000_000, per: "1h" }] });
  console.log(`Microseconds of a Node.js server's CPU time per request, with ${flags.connections} connections`);
  console.log("The peer is rate-limiter-flexible on Redis");
  printRow("framework", "bare", "rlstore adds", "peer adds", "ratio", "quartiles");
  for (const framework of flags.frameworks.split(",")) {
    report(framework, await measure(framework, node.url, redisAddress));
  }
} finally {
  redis.kill();
  await node.stop();
}
