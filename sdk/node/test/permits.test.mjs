// A middleware's permit lasts for as long as the work does.
import assert from "node:assert/strict";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { get } from "node:http";
import { connect, createServer } from "node:http2";
import { PassThrough, Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { pipeline } from "node:stream/promises";
import { after, describe, test } from "node:test";
import Fastify from "fastify";
import { stream } from "hono/streaming";
import { Client } from "rlstore";
import { rateLimit as forFastify } from "rlstore/fastify";
import { rateLimit as forFetch } from "rlstore/fetch";
import serverless from "serverless-http";
import { frameworks } from "./frameworks.mjs";
import { eventually, listen, startNode } from "./node.mjs";
import { blockWith } from "./readme.mjs";
import { startRelay } from "./relay.mjs";
import { gate, serve } from "./serve.mjs";

const node = await startNode();
after(() => node.stop());
await node.send("PUT", "/v1/policies/jobs", { limits: [{ algorithm: "concurrency", max: 1 }] });

const ok = () => ({ status: 200, body: "hello" });

/** Returns a limit whose client is far from the store, so that `free` overtakes a release that nobody waits for. */
async function newLimit(t) {
  const [key, relay] = [randomUUID(), await startRelay(t, node)];
  relay.delayMs = 30;
  const client = new Client({ endpoints: [relay.url], timeoutMs: 30_000, onError() {} });
  const free = async () => (await node.client.peek("jobs", key)).remaining;
  const waitUntilFree = () => eventually(async () => assert.equal(await free(), 1)).then(() => client.close());
  return { client, relay, free, waitUntilFree, options: { policy: "jobs", key: () => key, permit: true } };
}

async function start(t, framework, handle) {
  const limit = await newLimit(t);
  const listener = await framework.build(limit.client, [limit.options], handle);
  return { ...limit, listener, ...(await serve(t, listener)) };
}

/** Returns the README's handler for a framework, around a producer. */
function recipe(name, generate) {
  const titles = { express: "// Express", fastify: "// Fastify", hono: "// Hono", fetch: "// A fetch" };
  let route;
  const scope = { app: { get: (...args) => (route = args.at(-1)) }, limit: null, generate, pipeline, Readable, stream };
  const code = `${blockWith(titles[name.replace("nest-", "")])} return typeof chat === "function" && chat;`;
  const handler = new Function(...Object.keys(scope), code)(...Object.values(scope)) || route;
  return async (...args) => ({ own: await handler(...args) });
}

/** Returns a generator that yields one chunk, and then waits for `rest`. */
const model = (rest) => async function* (signal) {
  yield Buffer.from("a");
  await rest(signal);
};

function withLength(request, response) {
  if (!response) return { own: new Response("é", { headers: { "Content-Length": 2 } }) };
  response.hijack?.();
  Readable.from(["é"]).pipe((response.raw ?? response).setHeader("Content-Length", 2));
  return {};
}

for (const [name, framework] of Object.entries(frameworks)) describe(name, () => {
  for (const [what, handle] of Object.entries({
    "a text": ok,
    "no content": () => ({ status: 204 }),
    "a stream": () => ({ status: 200, body: Readable.from(["a", "b"]) }),
    "a stream with a length": withLength,
  })) {
    test(`the permit is free once the caller has read ${what}`, async (t) => {
      const app = await start(t, framework, handle);
      for (let i = 0; i < 2; i++) assert.deepEqual([(await app.get()).status < 300, await app.free()], [true, 1]);
    });
  }

  test("the permit is free before a serverless function returns", async (t) => {
    const app = await start(t, framework, ok);
    const event = { httpMethod: "GET", path: "/", headers: { host: "localhost" } };
    const { statusCode, body } = await serverless((request, response) => {
      app.listener(Object.assign(request, { rawHeaders: [] }), response);
    })(event, {});
    assert.deepEqual([statusCode, body.includes("hello"), await app.free()], [200, true, 1]);
  });

  test("a model that fails halfway frees the permit", async (t) => {
    const fails = gate();
    t.mock.method(console, "error", () => {});
    const app = await start(t, framework, recipe(name, model(() => fails.then(assert.fail))));
    const response = await fetch(app.url);
    fails.open();
    await response.text().catch(() => {});
    assert.equal(await app.free(), 1);
  });

  test("a model that stops on a hang-up frees the permit", async (t) => {
    const app = await start(t, framework, recipe(name, model((signal) => once(signal, "abort"))));
    const { body } = await fetch(app.url);
    assert.equal(await app.free(), 0);
    await body.cancel();
    await app.waitUntilFree();
  });

  test("a model that ignores a hang-up keeps the permit", async (t) => {
    const app = await start(t, framework, recipe(name, model(gate)));
    await (await fetch(app.url)).body.cancel();
    await app.client.close(); // waits for a release or the last renewal
    assert.equal(await app.free(), 0);
  });

  test("a response doesn't wait for a silent store", async (t) => {
    const app = await start(t, framework, () => ((app.relay.mode = "silent"), ok()));
    assert.deepEqual([(await app.get()).body, await app.free()], ["hello", 0]);
    app.relay.mode = "working";
    await app.waitUntilFree();
  });
});

for (const name of ["express", "fastify"]) describe(`after a hang-up on a PassThrough in ${name}`, () => {
  async function hangUpOn(t, feed) {
    const body = new PassThrough();
    const closed = new Promise((resolve) => body.on("close", resolve));
    const app = await start(t, frameworks[name], (request, response) => {
      feed(body);
      return { own: response.raw ? body : pipeline(body, response).catch(() => {}) };
    });
    await (await fetch(app.url)).body.cancel();
    await closed;
    return { ...app, body };
  }

  test("code that writes on keeps the permit", async (t) => {
    let writes = 0;
    const app = await hangUpOn(t, (body) => {
      const timer = setInterval(() => body.write(String(writes++)), 20);
      t.after(() => clearInterval(timer));
    });
    const later = writes + 40;
    await eventually(() => assert.ok(writes > later));
    assert.equal(await app.free(), 0);
    app.body.end();
    await app.waitUntilFree();
  });

  test("code that is silent, as in a tool call, keeps the permit", async (t) => {
    const app = await hangUpOn(t, (body) => body.write("a"));
    const later = performance.now() + 1000;
    await eventually(() => assert.ok(performance.now() > later));
    assert.equal(await app.free(), 0);
    app.body.end();
    await app.waitUntilFree();
  });

  test("a model that is piped into it keeps the permit", async (t) => {
    const app = await hangUpOn(t, (body) => pipeline(Readable.from(model(gate)()), body).catch(() => {}));
    await app.client.close(); // waits for a release or the last renewal
    assert.equal(await app.free(), 0);
  });
});

for (const name of ["express", "fastify"]) describe(name, () => {
  for (const [what, finish] of [["is sent", "resume"], ["is canceled", "destroy"]]) {
    test(`a large download holds its permit until it ${what}`, async (t) => {
      const app = await start(t, frameworks[name], () => ({ status: 200, body: Buffer.alloc(32 << 20) }));
      const [response] = await once(get(app.url), "response");
      assert.equal(await app.free(), 0);
      await new Promise((resolve) => response[finish]().on("close", resolve));
      await app.waitUntilFree();
    });
  }

  test("the permit is free once the caller has read a large stream", async (t) => {
    const body = Readable.from(Array(32).fill("a".repeat(1 << 16)));
    const app = await start(t, frameworks[name], () => ({ status: 200, body }));
    assert.deepEqual([(await app.get()).body.length, await app.free()], [2 << 20, 1]);
  });

  const proxies = {
    "from, with a signal": async (url, signal) => Readable.from((await fetch(url, { signal })).body),
    "fromWeb, with a signal": async (url, signal) => Readable.fromWeb((await fetch(url, { signal })).body),
    "fromWeb, without a signal": async (url) => Readable.fromWeb((await fetch(url)).body),
    "fromWeb, through a transform": async (url, signal) =>
      Readable.fromWeb((await fetch(url, { signal })).body.pipeThrough(new TransformStream())),
  };
  for (const [how, proxy] of Object.entries(proxies)) test(`a proxy's hang-up frees the permit: ${how}`, async (t) => {
    const upstream = await serve(t, (request, response) => response.write("a"));
    const app = await start(t, frameworks[name], async (request, response) => {
      const left = new AbortController();
      (response.raw ?? response).on("close", () => left.abort());
      const body = await proxy(upstream.url, left.signal);
      return { own: response.raw ? body : pipeline(body, response).catch(() => {}) };
    });
    const { body } = await fetch(app.url);
    assert.equal(await app.free(), 0);
    await body.cancel();
    await app.waitUntilFree();
  });
});

test("an end() while a web stream is being canceled frees the permit after that", async (t) => {
  const ended = gate();
  const web = new ReadableStream({ start: (out) => out.enqueue(Buffer.from("a")), cancel: () => ended });
  const app = await start(t, frameworks.express, (request, response) => {
    const own = pipeline(Readable.fromWeb(web), response).catch(() => {});
    response.on("close", () => setImmediate(() => ended.open(void response.end())));
    return { own };
  });
  await (await fetch(app.url)).body.cancel();
  await app.waitUntilFree();
});

test("after a hang-up on pipe(), the end of the source frees the permit", async (t) => {
  const body = new PassThrough();
  const app = await start(t, frameworks.express, () => ({ status: 200, body }));
  const hangUp = await app.start();
  await once(body, "resume");
  await hangUp();
  assert.equal(await app.free(), 0);
  body.end("unread");
  await app.waitUntilFree();
});

test("the recipe for Express doesn't reject after a hang-up, which would crash Express 4", async (t) => {
  const chat = t.mock.fn(recipe("express", model((signal) => once(signal, "abort"))));
  t.mock.method(console, "error", () => {});
  const app = await start(t, frameworks.express, chat);
  await (await fetch(app.url)).body.cancel();
  await assert.doesNotReject(chat.mock.calls[0].result);
  await app.waitUntilFree();
});

test("a permit ends if Express closes the socket after an error", async (t) => {
  const app = await start(t, frameworks.express, (request, response) => (response.write("a"), assert.fail()));
  await assert.rejects(app.get());
  await app.waitUntilFree();
});

test("a permit ends if the caller leaves a response whose source has failed", async (t) => {
  const body = new PassThrough();
  body.write("a");
  const app = await start(t, frameworks.express, () => ({ status: 200, body }));
  const response = await fetch(app.url);
  await once(body.destroy(), "close");
  await response.body.cancel();
  await app.waitUntilFree();
});

test("the permit is free after Fastify's inject, and after a response over HTTP/2", async (t) => {
  const { client, options, free } = await newLimit(t);
  const app = Fastify().addHook("onRequest", forFastify(client, options));
  app.get("/text", () => "ab").get("/stream", () => Readable.from(["a", "b"])).get("/empty", (_, reply) => {
    reply.code(204).send();
  });
  const server = createServer((await app.ready()).routing);
  const session = connect(`http://${await listen(server)}`);
  t.after(() => (session.destroy(), server.close()));
  for (const [path, body] of Object.entries({ "/text": "ab", "/stream": "ab", "/empty": "" })) {
    assert.deepEqual([(await app.inject(path)).body, await free()], [body, 1], `inject ${path}`);
    if (!body) continue; // over HTTP/2, Node.js sends headers without a body at once
    assert.deepEqual([await text(session.request({ ":path": path })), await free()], [body, 1], `HTTP/2 ${path}`);
  }
});

test("a WebSocket causes one warning, and its handler may return nothing", async (t) => {
  const { client, options } = await newLimit(t);
  const warn = t.mock.method(process, "emitWarning", () => {});
  const handler = forFetch(client, options, () => {});
  const upgrade = () => handler(new Request("http://localhost", { headers: { Upgrade: "WebSocket" } }));
  assert.deepEqual([await upgrade(), await upgrade()], [undefined, undefined]);
  assert.deepEqual(warn.mock.calls.map((call) => call.arguments[1].code), ["websocket-permit"]);
});
