// The server that middleware.mjs measures. It serves one handler without a limit, behind the middleware, and behind
// rate-limiter-flexible with the same two headers. It reports its port, and then its CPU time on request.
import { createServer } from "node:http";
import { getRequestListener } from "@hono/node-server";
import express from "express";
import Fastify from "fastify";
import { Hono } from "hono";
import { Redis } from "ioredis";
import { RateLimiterRedis } from "rate-limiter-flexible";
import { Client } from "../dist/index.js";
import { listen } from "../test/node.mjs";

const [framework, nodeUrl, redisAddress] = process.argv.slice(2);
const { rateLimit } = await import(`../dist/${framework}.js`);
const client = new Client({ endpoints: [nodeUrl] });
const limit = (key) => rateLimit(client, { policy: "bench", key });
const flexible = new RateLimiterRedis({ storeClient: new Redis(redisAddress), points: 1_000_000, duration: 3600 });

const POLICY = '"default";q=1000000;w=3600';
const stateOf = (result) => `"default";r=${result.remainingPoints};t=${Math.ceil(result.msBeforeNext / 1000)}`;
const userOf = (request) => request.headers["x-user"];

const listeners = {
  async fastify() {
    const ok = async () => "ok";
    const peer = async (request, reply) => {
      const result = await flexible.consume(userOf(request));
      reply.header("RateLimit-Policy", POLICY).header("RateLimit", stateOf(result));
    };
    const app = Fastify().get("/bare", ok);
    app.get("/rlstore", { onRequest: limit(userOf) }, ok).get("/peer", { onRequest: peer }, ok);
    return (await app.ready()).routing;
  },
  express() {
    const ok = (request, response) => response.send("ok");
    const peer = async (request, response, next) => {
      const result = await flexible.consume(userOf(request));
      response.setHeader("RateLimit-Policy", POLICY).setHeader("RateLimit", stateOf(result));
      next();
    };
    return express().get("/bare", ok).get("/rlstore", limit(userOf), ok).get("/peer", peer, ok);
  },
  hono() {
    const ok = (c) => c.text("ok");
    const key = (c) => c.req.header("x-user");
    const peer = async (c, next) => {
      const result = await flexible.consume(key(c));
      c.header("RateLimit-Policy", POLICY);
      c.header("RateLimit", stateOf(result));
      await next();
    };
    return getRequestListener(new Hono().get("/bare", ok).get("/rlstore", limit(key), ok).get("/peer", peer, ok).fetch);
  },
};

const server = createServer(await listeners[framework]());
await listen(server);
process.on("disconnect", () => process.exit());
process.on("message", () => {
  const { user, system } = process.cpuUsage();
  process.send(user + system);
});
process.send(server.address().port);
