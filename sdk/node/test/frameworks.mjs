// Serves one application in each framework, so that a test can make the same promise for all of them.
import "reflect-metadata";
import { Readable } from "node:stream";
import { getRequestListener } from "@hono/node-server";
import { All, Controller, Module, Req, Res, UseGuards } from "@nestjs/common";
import { NestFactory } from "@nestjs/core";
import { FastifyAdapter } from "@nestjs/platform-fastify";
import express from "express";
import Fastify from "fastify";
import { Hono } from "hono";
import { rateLimit as forExpress } from "rlstore/express";
import { rateLimit as forFastify } from "rlstore/fastify";
import { rateLimit as forFetch } from "rlstore/fetch";
import { rateLimit as forHono } from "rlstore/hono";
import { rateLimit as forNest } from "rlstore/nestjs";

/** Reads a header from what a framework passes to the options' functions. */
export const header = (name) => (request) =>
  request.req?.header(name) ?? request.headers?.get?.(name) ?? request.headers?.[name];

function sendWithExpress(response, { status, body }) {
  if (!status) return;
  if (body instanceof Readable) body.pipe(response.status(status));
  else response.status(status).send(body);
}

function toResponse({ status, body, own }) {
  if (!status) return own;
  return new Response(body instanceof Readable ? ReadableStream.from(body.map(Buffer.from)) : body, { status });
}

async function nest(client, limits, handle, adapter) {
  class Routes {
    async get(request, response) {
      const answer = await handle(request, response);
      if (adapter && answer.status) await response.code(answer.status).send(answer.body);
      else sendWithExpress(response, answer);
    }
  }
  class App {}
  Req()(Routes.prototype, "get", 0);
  Res()(Routes.prototype, "get", 1);
  Reflect.decorate([All()], Routes.prototype, "get", Object.getOwnPropertyDescriptor(Routes.prototype, "get"));
  Reflect.decorate([Controller(), UseGuards(...limits.map((options) => forNest(client, options)))], Routes);
  Reflect.decorate([Module({ controllers: [Routes] })], App);
  const app = await NestFactory.create(App, ...(adapter ? [adapter] : []), { logger: false });
  const instance = (await app.init()).getHttpAdapter().getInstance();
  return adapter ? (await instance.ready()).routing : instance;
}

const address = () => "127.0.0.1";

/**
 * `build` returns a listener for node:http, with a middleware for each of `limits`. `handle` returns a status and a
 * body, or answers in the framework's way, and returns the handler's result as `own`.
 * `own429` is an `onDenied` whose response contains "slow down".
 */
export const frameworks = {
  express: {
    build: (client, limits, handle) => express().set("env", "test")
      .use(...limits.map((options) => forExpress(client, options)), async (request, response) => {
        sendWithExpress(response, await handle(request, response));
      }),
    own429: (decision, request, response) => response.send(`slow down to ${decision.limit}`),
  },
  fastify: {
    async build(client, limits, handle) {
      const app = Fastify().addHook("onSend", () => new Promise((resolve) => setImmediate(resolve)));
      app.all("/", { onRequest: limits.map((options) => forFastify(client, options)) }, async (request, reply) => {
        const { status, body, own } = await handle(request, reply);
        return status ? reply.code(status).send(body) : own;
      });
      return (await app.ready()).routing;
    },
    own429: (decision) => `slow down to ${decision.limit}`,
  },
  fetch: {
    build(client, limits, handle) {
      const wrap = (inner, options) => forFetch(client, { address, ...options }, inner);
      const handler = limits.reduceRight(wrap, async (request) => toResponse(await handle(request)));
      return getRequestListener(handler, { overrideGlobalObjects: false });
    },
    own429: (decision) => new Response(`slow down to ${decision.limit}`, { status: 429 }),
  },
  hono: {
    build(client, limits, handle) {
      const app = new Hono().onError((error, c) => c.text("failed", 500));
      for (const options of limits) app.use(forHono(client, { address, ...options }));
      app.all("/", async (c) => toResponse(await handle(c)));
      return getRequestListener(app.fetch, { overrideGlobalObjects: false });
    },
    own429: (decision, c) => c.text(`slow down to ${decision.limit}`, 429),
  },
  "nest-express": {
    build: nest,
    own429: (decision) => ({ message: `slow down to ${decision.limit}` }),
  },
  "nest-fastify": {
    build: (client, limits, handle) => nest(client, limits, handle, new FastifyAdapter()),
    own429: (decision) => ({ message: `slow down to ${decision.limit}` }),
  },
};
