import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { text } from "node:stream/consumers";
import { after, test } from "node:test";
import { Client } from "../dist/index.js";
import { permitExpiriesOf } from "../dist/waiting/gates.js";
import { Line, Waiter } from "../dist/waiting/line.js";
import { eventually, listen, startNode } from "./node.mjs";

const node = await startNode();
const { client } = node;
await node.send("PUT", "/v1/policies/slow", { limits: [{ rate: 1, per: "1m", burst: 10 }] });
await node.send("PUT", "/v1/policies/one", { limits: [{ algorithm: "concurrency", max: 1 }] });
await node.send("PUT", "/v1/policies/fifty", { limits: [{ rate: 50, per: "1s", burst: 1 }] });
after(() => node.stop());

const DAY = 86_400_000;
const remaining = async (key) => (await client.peek("slow", key)).remaining;

test("aborted takes give their turns back, however many share the signal", async (t) => {
  const warned = t.mock.method(process, "emitWarning");
  const stop = new AbortController();
  await client.take("slow", "a", { cost: 9 });
  const options = { cost: 2, maxWaitMs: DAY, signal: stop.signal };
  const takes = Promise.allSettled(Array.from({ length: 200 }, () => client.take("slow", "a", options)));
  await eventually(async () => assert.ok((await client.peek("slow", "a")).retryAfterMs > 60_000));
  stop.abort("enough");
  assert.deepEqual(new Set((await takes).map((take) => take.reason)), new Set(["enough"]));
  await eventually(async () => assert.equal(await remaining("a"), 1));
  assert.equal(warned.mock.callCount(), 0);
});

test("a take that is aborted before its answer charges nothing", async () => {
  const stop = new AbortController();
  const take = client.take("slow", "b", { maxWaitMs: DAY, signal: stop.signal });
  stop.abort();
  await assert.rejects(take, { name: "AbortError" });
  await assert.rejects(client.take("slow", "b", { signal: stop.signal }), { name: "AbortError" });
  await eventually(async () => assert.equal(await remaining("b"), 10));
});

/** Starts a backlog. `onStart` gets the number of jobs that have started before. */
async function runJobs(key, jobs, onStart) {
  const [order, starts] = [[], []];
  await Promise.all(Array.from({ length: jobs }, async (_, job) => {
    assert.ok((await client.take("fifty", key, { maxWaitMs: DAY })).allowed);
    order.push(job);
    await onStart(starts.push(performance.now()) - 1);
  }));
  return { starts, isInOrder: order.every((job, i) => job === i) };
}

test("a backlog keeps its order through a pause, and doesn't bunch up after a blocked event loop", async () => {
  const { starts, isInOrder } = await runJobs("e", 100, async (started) => {
    if (started === 20) await client.pause("fifty", "e", { durationMs: 100 });
    if (started === 60) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 300);
  });
  assert.ok(isInOrder);
  assert.ok(starts[70] - starts[61] > 100, `ten calls have started within ${starts[70] - starts[61]} ms`);
});

test("a take that has held its turn for long notices the pause of another process", async () => {
  await node.send("PUT", "/v1/policies/rare", { limits: [{ rate: 1, per: "3s", burst: 1 }] });
  await client.take("rare", "f");
  const take = client.take("rare", "f", { maxWaitMs: 60_000 });
  await eventually(async () => assert.ok((await client.peek("rare", "f")).retryAfterMs > 3000));
  await node.send("POST", "/v1/pause", { policy: "rare", key: "f", duration: "5m" });
  assert.equal((await take).allowed, false);
});

test("a backlog goes on when a long pause is ended", async () => {
  await client.pause("fifty", "h", { durationMs: DAY / 2 });
  const jobs = runJobs("h", 10, () => {});
  await client.take("fifty", "other", { maxWaitMs: DAY }); // in the same batch, so the first job has its turn
  await eventually(async () => assert.equal((await client.peek("fifty", "h")).limits[0].remaining, 1));
  await client.unblock("fifty", "h");
  assert.ok((await jobs).isInOrder);
});

test("a backlog waits for a limit with headroom, also through a pause", async () => {
  await node.send("PUT", "/v1/policies/spare", { limits: [{ rate: 50, per: "1s", burst: 4, headroom: "50%" }] });
  await client.pause("spare", "i", { durationMs: 200 });
  const takes = await Promise.all(Array.from({ length: 10 }, () => client.take("spare", "i", { maxWaitMs: DAY })));
  assert.ok(takes.every((take) => take.allowed));
});

test("calls get permits in order, and only the first one asks", async (t) => {
  let [asking, most, denials] = [0, 0, 0];
  const server = createServer(async (request, response) => {
    if (request.url === "/readyz") return response.writeHead(503).end(); // on a busy machine, the client probes
    most = Math.max(most, ++asking);
    const headers = { "Content-Type": "application/json" };
    const answer = await fetch(node.url + request.url, { method: "POST", headers, body: await text(request) });
    const body = await answer.text();
    denials += JSON.parse(body).allowed === false;
    asking--;
    response.writeHead(answer.status, headers).end(body);
  });
  const watched = new Client({ endpoints: [`http://${await listen(server)}`], timeoutMs: 30_000 });
  t.after(() => watched.close().then(() => server.close().closeAllConnections()));

  const [order, quitter] = [[], new AbortController()];
  const ask = (i) => {
    const options = { maxWaitMs: DAY, signal: i % 2 ? undefined : quitter.signal };
    return watched.withPermit("one", "c", options, () => order.push(i));
  };
  const { calls } = await client.withPermit("one", "c", {}, async () => {
    const calls = Promise.allSettled([0, 1, 2, 3, 4, 5, 6, 7].map(ask));
    await eventually(() => assert.ok(denials >= 3));
    assert.equal(most, 1);
    quitter.abort();
    return { calls };
  });
  await calls;
  assert.deepEqual(order, [1, 3, 5, 7]);
});

test("the work's signal follows that of the call", async () => {
  const stop = new AbortController();
  await client.withPermit("one", "d", { signal: stop.signal }, ({ signal }) => {
    setImmediate(() => stop.abort());
    return once(signal, "abort");
  });
  assert.equal((await client.peek("one", "d")).remaining, 1);
});

test("a reservation keeps asking often, however far off the refill is", async () => {
  const line = new Line([]);
  const call = new Waiter({ cost: 1, costs: {} }, DAY, () => true);
  line.join(call);
  await line.awaitAsk(call);
  for (let i = 0; i < 10; i++) line.poll(call, DAY);
  call.nap = async (until) => assert.ok(until - call.sent < 100);
  assert.ok(await line.awaitAsk(call) > 0);
});

/** A full concurrency limit, whose permits expire from `first` to `last`. */
function expiring(now, first, last) {
  return { algorithm: "concurrency", retry_after_ms: Math.ceil(first - now), reset_after_ms: Math.ceil(last - now) };
}

/**
 * Denies a permit for `ms` on a mocked clock, and returns the times at which it was requested. `gateAt` returns the
 * fields of the denial's gate at a time.
 */
async function pollTimes(t, ms, maxWaitMs, buckets = ["one k"], gateAt = (now) => expiring(now, DAY, DAY)) {
  let now = 1000;
  const clock = t.mock.method(performance, "now", () => now);
  const line = new Line(buckets);
  const call = new Waiter({ cost: 1, costs: {}, isPermit: true }, maxWaitMs, () => true);
  call.nap = async (until) => (now = until);
  line.join(call);
  const times = [];
  while (await line.awaitAsk(call) > 0 && now < 1000 + ms) {
    times.push(now - 1000);
    line.poll(call, DAY, { commit: { shard: 1, time_ns: now * 1e6 }, gates: [gateAt(now)] });
  }
  clock.mock.restore();
  return times;
}

test("a waiting permit backs off to a second, and asks again just before its time is up", async (t) => {
  const times = await pollTimes(t, 8000, 8000);
  assert.ok(times.length <= 16, `${times.length} requests`);
  const mayPause = (waitedMs) => Math.min(Math.max(waitedMs, 50) * 1.125, 1000);
  assert.ok(times.slice(1).every((time, i) => time - times[i] <= mayPause(times[i])), String(times));
  assert.ok(times.at(-1) > 7940, String(times));
  assert.ok((await pollTimes(t, 8000, DAY, ["one k", "team k"])).length > 100, "with also, it doesn't back off");
});

test("a waiting permit backs off only while no permit changes hands", async (t) => {
  const expiry = (now, everyMs) => now - (now % everyMs) + 60_000;
  for (const [name, least, most, gateAt] of [
    ["handed over", 450, 600, (now) => expiring(now, expiry(now, 100), expiry(now, 100))],
    ["beside an older one", 450, 600, (now) => expiring(now, 60_000, expiry(now, 100))],
    ["beside a longer one", 450, 600, (now) => expiring(now, expiry(now, 100), DAY)],
    ["renewed", 30, 55, (now) => expiring(now, expiry(now, 10_000), expiry(now, 10_000))],
    ["closed", 30, 40, () => ({ ...expiring(0, 60_000, 60_000), closed: true })],
    ["free, but denied by another limit", 30, 40, () => expiring(0, 0, 0)],
  ]) {
    const { length } = await pollTimes(t, 30_000, DAY, ["one k"], gateAt);
    assert.ok(length >= least && length <= most, `${name}: ${length} requests`);
  }
});

test("a node's denials tell a waiting permit whether the permit has changed hands", async (t) => {
  const acquire = async () => (await client.internal.acquire("one", "handed", {})).hold;
  const [held, other] = [await acquire(), new Client({ endpoints: [node.url], timeoutMs: 30_000 })];
  const poll = t.mock.method(Line.prototype, "poll");
  const expiries = () => poll.mock.calls.map(({ arguments: [, , denial] }) => permitExpiriesOf(denial));
  const waiting = other.withPermit("one", "handed", { maxWaitMs: DAY }, () => {});
  t.after(() => other.close());
  await eventually(() => assert.ok(poll.mock.callCount() >= 3));
  await held.release();
  await waiting;
  const [first, ...later] = expiries();
  assert.ok(first > 0 && later.slice(0, 2).every((each) => Math.abs(each - first) <= 2), String(expiries()));
});

test("a release in this process wakes a waiting permit, whoever held it", async (t) => {
  await node.send("PUT", "/v1/policies/team", { limits: [{ rate: 1000, per: "1s" }] });
  const nap = t.mock.method(Waiter.prototype, "nap", function () { // it never polls
    return new Promise((resolve) => (this.wake = resolve));
  });
  for (const options of [{}, { also: [{ policy: "team", key: "{e}" }] }]) {
    const { hold } = await client.internal.acquire("one", "{e}", options); // as middleware does
    const stop = new AbortController();
    t.after(() => stop.abort());
    nap.mock.resetCalls();
    let isGranted = false;
    client.withPermit("one", "{e}", { maxWaitMs: DAY, signal: stop.signal }, () => {}).then(() => (isGranted = true));
    await eventually(() => assert.ok(nap.mock.callCount() > 0));
    await hold.release();
    await eventually(() => assert.ok(isGranted));
  }
});

test("a line without a pace fails open once the calls from before the outage have left", async () => {
  const line = new Line([]);
  const [old, later] = [1, 2].map(() => new Waiter({ cost: 1, costs: {}, terms: "t" }, DAY, () => true));
  line.join(old);
  await line.awaitAsk(old);
  line.poll(old, DAY);
  await line.awaitAsk(old);
  line.join(later);
  assert.deepEqual([line.keepsPace(old), line.keepsPace(later)], [false, false]);
  line.leave(old);
  await line.awaitAsk(later);
  assert.ok(line.keepsPace(later));
});
