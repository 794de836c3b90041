// Proxies, and the libraries that an application uses beside the package.
import assert from "node:assert/strict";
import { after, test } from "node:test";
import { ExecutionContextHost } from "@nestjs/core/helpers/execution-context-host.js";
import { Client, clientAddress } from "rlstore";
import { rateLimit as forFetch } from "rlstore/fetch";
import { rateLimit as forNest } from "rlstore/nestjs";
import { startNode } from "./node.mjs";

const node = await startNode();
after(() => node.stop());
await node.send("PUT", "/v1/policies/api", { limits: [{ rate: 99, per: "24h" }] });

test("clientAddress believes only trusted proxies", () => {
  const proxies = ["10.1.2.3/8", "fd00::/8", "192.0.2.9"];
  for (const [want, ...args] of [
    ["192.0.2.1", "192.0.2.1", "192.0.2.2", proxies],
    ["10.0.0.1", "10.0.0.1", "192.0.2.2"],
    ["192.0.2.2", "::ffff:10.0.0.1", "192.0.2.3, 192.0.2.2:80, 192.0.2.9, [fd00::1]:80", proxies],
    ["10.0.0.2", "10.0.0.1", "192.0.2.2, junk, 10.0.0.2", proxies],
    ["2001:db8:0:1::/64", "10.0.0.1", ["192.0.2.2", "2001:db8:0:1::5"], "10.0.0.0/8"],
    ["10.0.0.1", "10.0.0.1", null, proxies],
    ["192.0.2.2", "", "192.0.2.3, 192.0.2.2"],
    ["192.0.2.2", undefined, "192.0.2.3, 192.0.2.2", []],
    [undefined, undefined, "192.0.2.2"],
    [undefined, null, null, proxies],
  ]) assert.equal(clientAddress(...args), want, JSON.stringify(args));
  for (const network of ["loopback", "10.0.0.0/"]) assert.throws(() => clientAddress("", "", network), /a network/);
});

test("refundIf sees the status that Next.js makes of an exception", async (t) => {
  for (const [thrown, status] of [
    [{ digest: "NEXT_REDIRECT;replace;/a;308;" }, 308],
    [{ digest: "NEXT_HTTP_ERROR_FALLBACK;403" }, 403],
    [{ digest: "NEXT_NOT_FOUND" }, 404],
    [{ digest: "123", status: 401 }, 500],
    [null, 500],
  ]) {
    const options = { policy: "api", key: () => "next", address: assert.fail, refundIf: t.mock.fn() };
    const handler = forFetch(node.client, options, () => Promise.reject(thrown));
    await assert.rejects(handler(new Request("http://localhost")), (error) => error === thrown);
    assert.equal(options.refundIf.mock.calls[0].arguments[0], status);
  }
});

test("a guard of NestJS can skip GraphQL", async () => {
  const context = new ExecutionContextHost([undefined, {}, { req: { originalUrl: "/graphql" } }, {}]);
  context.setType("graphql");
  const ask = (skip) => forNest(node.client, { policy: "api", skip }).canActivate(context);
  assert.equal(await ask((request) => request.originalUrl === "/graphql"), true);
  await assert.rejects(ask(() => false), /needs an HTTP route/);
});

test("takes pass through nock, whose interceptor MSW shares", async (t) => {
  const { default: nock } = await import("nock");
  t.after(() => nock.restore());
  const client = new Client({ endpoints: [node.url], timeoutMs: 30_000 });
  for (const left of [98, 97]) assert.equal((await client.take("api", "nock")).remaining, left);
  await client.close();
});
