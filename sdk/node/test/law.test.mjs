// Under a limit that denies nothing, an application behaves as it does without the middleware.
import assert from "node:assert/strict";
import { AsyncLocalStorage } from "node:async_hooks";
import { once } from "node:events";
import { request as httpRequest } from "node:http";
import { connect } from "node:net";
import { Readable } from "node:stream";
import { text } from "node:stream/consumers";
import { after, describe, test } from "node:test";
import { getRequestListener } from "@hono/node-server";
import express from "express";
import { frameworks } from "./frameworks.mjs";
import { eventually, startNode } from "./node.mjs";
import { gate, serve } from "./serve.mjs";

const node = await startNode();
after(() => node.stop());
const month = { name: "month", algorithm: "fixed_window", rate: 1e6, per: "month" };
for (const [name, limits] of Object.entries({
  plain: [month],
  billed: [{ ...month, keep: 1 }],
  jobs: [{ algorithm: "concurrency", max: 1000 }],
})) await node.send("PUT", `/v1/policies/${name}`, { limits });

getRequestListener(() => {}); // replaces the global Response, as in an application

const permit = { policy: "jobs", permit: true };
const setups = {
  "a limit by address": { limits: [{ policy: "plain" }] },
  "a client that has only take": { limits: [{ policy: "billed" }], client: { take: (...a) => node.client.take(...a) } },
  "a bill and permits": { limits: [{ policy: "billed", refundIf: (s) => s >= 500 }, permit, permit], holds: true },
};

const ok = (body = "hello") => ({ status: 200, body });
const post = (body) => ({ method: "POST", headers: { "Content-Type": "text/plain" }, body });
const storage = new AsyncLocalStorage();
const shared = new Response(null, { status: 204 });
const mine = () => Object.assign(new Error("mine"), { statusCode: 401, stack: "mine" });

function readBody(request) {
  if (request instanceof Readable) return text(request);
  return (request.req ?? request).text?.() ?? request.body;
}

// A row has a handler for `any` framework, or one for those on `node`:http and one for those of the `web`. `outer` is a
// neighbour around the application. What they `note` is compared, too.
const rows = {
  "a body is read": { send: post("é".repeat(100_000)), any: async (request) => ok(await readBody(request)) },
  "a body stays unread": { send: post("unread"), any: () => ok() },
  "a body is streamed back": {
    send: post("echo"),
    node: (response) => response.req.pipe(response),
    web: (request) => new Response(request.body),
  },
  "HEAD": { send: { method: "HEAD" }, any: () => ok() },
  "the caller wants the connection closed": { send: { headers: { Connection: "close" } }, any: () => ok() },
  "an upgrade is declined": { send: { headers: { Connection: "Upgrade", Upgrade: "h2c" } }, any: () => ok() },
  "an upgrade is accepted": {
    send: { headers: { Connection: "Upgrade", Upgrade: "chat" } },
    node: (response) => response.writeHead(101, { Connection: "Upgrade", Upgrade: "chat" }).end(),
    web: () => new Response("", { status: 101, headers: { Connection: "Upgrade", Upgrade: "chat" } }),
  },
  "no content": { node: (response) => response.writeHead(204).end(), web: () => shared },
  "a long stream": { any: () => ok(Readable.from(Array(20).fill("a".repeat(50_000)))) },
  "a stream with a length": {
    node: (response) => Readable.from(["a".repeat(99_998), "é"]).pipe(response.setHeader("Content-Length", 1e5)),
    web: () => new Response(new Blob(["a", "é"]).stream(), {
      headers: { "Content-Length": 3, "Content-Type": "text/csv" }, // Hono's server adds a type along with any header
    }),
  },
  "a redirect": {
    node: (response) => response.writeHead(302, "Elsewhere", ["Location", "/a"]).end(),
    web: () => Response.redirect("http://localhost/a"),
  },
  "cookies are added late": {
    node: (response) => response.setHeader("Set-Cookie", ["a=1", "b=2"]).end("6869", "hex"),
    web() {
      const response = new Response("hello");
      for (const cookie of ["a=1", "b=2"]) response.headers.append("Set-Cookie", cookie);
      return response;
    },
  },
  "the handler throws": { any: () => Promise.reject(mine()) },
  "the handler throws a string": { any: () => Promise.reject("mine") },
  "the handler looks at its ended response": {
    node: (response, note) => note(response.end("a", () => note("sent")).writableEnded, response.headersSent),
  },
  "the handler answers, and then throws": { node: (response) => assert.ok(!response.end("hello")) },
  "the handler destroys the response": { node: (response) => response.destroy() },
  "a neighbour sets a context": { outer: (next) => storage.run("ann", next), any: () => ok(storage.getStore()) },
  "a neighbour and the handler leave data on the request": {
    outer(next, response, note) {
      response.req.trail = ["outer"];
      response.on("finish", () => note(response.req.trail, response.statusCode));
      next();
    },
    node: (response) => response.end(String(response.req.trail.push("handler"))),
  },
  "a neighbour delays end()": {
    outer(next, response) {
      const end = response.end.bind(response);
      response.end = (...args) => (setImmediate(end, ...args), response);
      next();
    },
    node: (response) => response.end("hello"),
    web: () => new Response("hello"),
  },
};

/** Returns what a caller gets, without our headers and the framing. */
function call(url, { body, ...options } = {}) {
  const isCompared = ([name]) => !/^(ratelimit|date|content-length|transfer-encoding)/.test(name);
  const head = (got) => [got.statusCode, got.statusMessage, Object.entries(got.headers).filter(isCompared).sort()];
  return new Promise((resolve) => {
    httpRequest(url, options, async (response) => resolve([head(response), await text(response).catch(String)]))
      .on("upgrade", (response, socket) => (socket.destroy(), resolve(head(response))))
      .on("error", ({ code }) => resolve(code))
      .end(body);
  });
}

async function observe(t, framework, row, { limits, client = node.client }) {
  const [notes, closed] = [[], gate()];
  const note = (...values) => notes.push(values);
  const listener = await framework.build(client, limits, (request, response) => {
    note("handled");
    if (row.any) return row.any(request);
    if (!response) return { own: row.web(request.req?.raw ?? request) };
    response.hijack?.();
    row.node(response.raw ?? response, note);
    return {};
  });
  const { outer = (next) => next() } = row;
  const app = await serve(t, (request, response) => {
    outer(() => listener(request, response), response.on("close", closed.open), note);
  });
  const got = await call(app.url, row.send);
  await closed;
  return { got, notes };
}

for (const [name, framework] of Object.entries(frameworks)) describe(name, () => {
  const kind = ["fetch", "hono"].includes(name) ? "web" : "node";
  for (const [setupName, setup] of Object.entries(setups)) describe(setupName, () => {
    for (const [what, row] of Object.entries(rows).filter(([, row]) => row.any ?? row[kind])) {
      test(what, async (t) => {
        const want = await observe(t, framework, row, { limits: [] });
        assert.deepEqual(want.notes[0], ["handled"]);
        assert.deepEqual(await observe(t, framework, row, setup), want);
      });
    }

    if (setup.holds) return; // then a hang-up ends the request
    test("a beacon is handled", async (t) => {
      const [asked, left, handle] = [gate(), gate(), t.mock.fn(() => ok())];
      const limits = [{ ...setup.limits[0], skip: () => (asked.open(), left) }];
      const listener = await framework.build(setup.client ?? node.client, limits, handle);
      const app = await serve(t, (request, response) => listener(request, response.on("close", () => left.open())));
      const beacon = httpRequest(app.url, { method: "POST" }).end();
      await Promise.race([asked, once(beacon, "response")]);
      beacon.on("error", () => {}).destroy();
      await eventually(() => assert.equal(handle.mock.callCount(), 1));
    });
  });

  test("a beacon keeps its body behind two limits", async (t) => {
    const bodies = [];
    const handle = async (request, response) => {
      if (request instanceof Readable) await new Promise((resolve) => express.text()(request, response, resolve));
      bodies.push(response ? request.body : await readBody(request));
      return ok();
    };
    for (const limits of [[], [{ policy: "plain" }, { policy: "plain" }]]) {
      const app = await serve(t, await framework.build(node.client, limits, handle));
      const socket = connect(new URL(app.url).port, "127.0.0.1");
      socket.end("POST / HTTP/1.1\r\nHost: a\r\nContent-Type: text/plain\r\nContent-Length: 3\r\n\r\nbye").resume();
      await eventually(() => assert.deepEqual(bodies, ["bye"]));
      bodies.pop();
    }
  });

  test("what key throws is answered like what a handler throws", async (t) => {
    const any = () => Promise.reject(mine());
    const { got } = await observe(t, framework, { any: () => ok() }, { limits: [{ policy: "plain", key: any }] });
    assert.deepEqual(got, (await observe(t, framework, { any }, { limits: [] })).got);
  });
});
