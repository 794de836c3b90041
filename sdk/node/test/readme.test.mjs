// Runs the README's code in the real frameworks.
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join, resolve } from "node:path";
import { after, test } from "node:test";
import { promisify } from "node:util";
import ts from "typescript";
import { binary, startNode } from "./node.mjs";
import { blockWith } from "./readme.mjs";
import { serve } from "./serve.mjs";

const node = await startNode();
const policy = { limits: [{ rate: 1, per: "24h" }] };
await node.send("PUT", "/v1/policies/api", policy);

const root = join(import.meta.dirname, "..");
const project = mkdtempSync(join(tmpdir(), "rlstore-readme-"));
mkdirSync(join(project, "node_modules"));
symlinkSync(root, join(project, "node_modules/rlstore"));
for (const name of ["@nestjs", "@hono", "hono"]) {
  symlinkSync(join(root, "node_modules", name), join(project, "node_modules", name));
}
after(() => node.stop().then(() => rmSync(project, { recursive: true })));

function write(name, text) {
  writeFileSync(join(project, name), text);
  return join(project, name);
}

const withClient = `import { Client } from "rlstore";
const client = new Client({ endpoints: ["${node.url}"], timeoutMs: 30000 });`;

async function statuses(app, path, users) {
  const all = [];
  for (const user of users) all.push((await app.get(user ? { user } : {}, path)).status);
  return all;
}

test("Hono limits each user, and else the address", async (t) => {
  const { listener } = await import(write("hono.mjs", `${withClient}
    import { getRequestListener } from "@hono/node-server";
    import { Hono } from "hono";
    const app = new Hono();
    app.use((c, next) => {
      c.header("Access-Control-Allow-Origin", "*");
      if (c.req.header("user")) c.set("user", { id: "hono " + c.req.header("user") });
      return next();
    });
    ${blockWith("rlstore/hono")}
    export const listener = getRequestListener(app.get("/", (c) => c.text("hello")).fetch);`));
  const app = await serve(t, listener);
  assert.deepEqual(await statuses(app, "/", ["ann", "bob", "ann", "", ""]), [200, 200, 429, 200, 429]);
  assert.equal((await node.client.peek("api", "127.0.0.1", { anonymous: true })).remaining, 0);
  for (const user of ["ann", "eve"]) {
    const { headers } = await app.get({ user });
    assert.deepEqual([headers.get("Access-Control-Allow-Origin"), headers.has("RateLimit")], ["*", true]);
  }
});

test("NestJS limits each user after the login", async (t) => {
  const source = `${withClient}
    import { Module } from "@nestjs/common";
    import { NestFactory } from "@nestjs/core";
    class LoginGuard {
      async canActivate(context) {
        const request = context.switchToHttp().getRequest();
        request.user = request.headers.user && { id: "nest " + request.headers.user };
        return Boolean(request.user);
      }
    }
    ${blockWith("rlstore/nestjs")}
    @Module({ controllers: [SearchController] })
    class App {}
    const nest = await (await NestFactory.create(App, { logger: ["error"] })).init();
    export const listener = nest.getHttpAdapter().getInstance();`;
  const compilerOptions = { target: "es2022", module: "es2022", experimentalDecorators: true };
  const { listener } = await import(write("nest.mjs", ts.transpile(source, compilerOptions)));
  const app = await serve(t, listener);
  assert.deepEqual(await statuses(app, "/search", ["ann", "bob", "ann", ""]), [200, 200, 429, 403]);
  const { headers, body } = await app.get({ user: "ann" }, "/search");
  assert.deepEqual([headers.has("Retry-After"), JSON.parse(body).title], [true, "Quota exceeded"]);
});

test("the fixture gives each test fresh counts, and fails if the policies are invalid", async () => {
  symlinkSync(resolve(binary), join(project, "rlstore"));
  write("store.mjs", blockWith("// store.mjs"));
  write("app.test.mjs", `
    import assert from "node:assert/strict";
    import { test } from "node:test";
    import { startStore } from "./store.mjs";
    for (const name of ["first", "second"]) test(name, async (t) => {
      const client = await startStore(t);
      const allowed = async () => (await client.take("api", "ann")).allowed;
      assert.deepEqual([await allowed(), await allowed()], [true, false]);
    });`);
  const run = (policies) => {
    write("policies.yaml", JSON.stringify(policies));
    return promisify(execFile)(process.execPath, ["app.test.mjs"], { cwd: project, env: { PATH: project } });
  };
  assert.match((await run({ name: "api", ...policy })).stdout, /pass 2/);
  await assert.rejects(run({ name: "api", limits: "none" }), { stdout: /rlstore dev has exited/, stderr: /limits/ });
});

// Next.js is too large to install for each run. This has the parts that the route uses, as they are in version 16.
const nextJs = `${withClient}
  declare class NextRequest extends Request { nextUrl: URL }
  function redirect(url: string): never {
    throw Object.assign(new Error("NEXT_REDIRECT"), { digest: "NEXT_REDIRECT;replace;" + url + ";307;" });
  }
  const userOf = (request: NextRequest) => request.headers.get("user");
  ${blockWith("next/server").replace(/^import .* "(next|@)\/.*$/gm, "")}`;

test("a Next.js route bills a redirect to the caller behind the proxies", async () => {
  const { GET } = await import(write("next.mjs", ts.transpile(nextJs, { target: "es2022", module: "es2022" })));
  const nextUrl = new URL("http://localhost/download?a;500;");
  const get = (hops) => GET(Object.assign(new Request(nextUrl, { headers: { "X-Forwarded-For": hops } }), { nextUrl }));
  await assert.rejects(get("2001:db8::1, 10.0.0.1"), /NEXT_REDIRECT/);
  await assert.rejects(get("2001:db8:1:2::1, 10.0.0.1"), /NEXT_REDIRECT/);
  assert.equal((await get("192.0.2.1, 2001:db8::2, 10.0.0.2")).status, 429);
});

test("routes of Next.js and Express keep their types", () => {
  const files = [write("route.ts", nextJs), join(root, "test/routes.ts")];
  const options = { strict: true, skipLibCheck: true, module: ts.ModuleKind.NodeNext, types: [] };
  const problems = ts.getPreEmitDiagnostics(ts.createProgram(files, options));
  assert.equal(ts.formatDiagnostics(problems, ts.createCompilerHost({})), "");
});
