// Runs real nodes and other servers for the tests.
import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { Client } from "../dist/index.js";

export const binary = process.env.RLSTORE_BIN ?? join(import.meta.dirname, "../../../bin/rlstore");

let nextPort = Number(process.env.RLSTORE_TEST_PORT ?? 0);

/** Makes a server listen on the loopback interface, and returns its host and port. */
export async function listen(server) {
  await once(server.listen(nextPort && nextPort++, "127.0.0.1"), "listening");
  return `127.0.0.1:${server.address().port}`;
}

/** Returns a host and port on which nothing listens. */
export async function freeAddress() {
  const server = createServer();
  const address = await listen(server);
  await once(server.close(), "close");
  return address;
}

export async function eventually(check) {
  for (const deadline = Date.now() + 20_000; ; await sleep(20)) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}

/** Starts a cluster of one node, and waits until it serves. `tls` has the directory and the CA of its certificate. */
export async function startNode(tls) {
  const dir = mkdtempSync(join(tmpdir(), "rlstore-"));
  const address = await freeAddress();
  const args = ["serve", "--node-id=n1", "--bootstrap-expect=1", "--shards=1", `--data-dir=${dir}`];
  args.push(`--http-addr=${address}`, `--raft-addr=${await freeAddress()}`, "--log-level=error");
  if (tls) args.push(`--certs-dir=${tls.dir}`);
  const child = spawn(binary, args, { stdio: ["ignore", "ignore", "inherit"] });
  const exited = once(child, "exit");
  process.once("exit", () => child.kill("SIGKILL"));
  await once(child, "spawn");

  const url = `${tls ? "https" : "http"}://${address}`;
  const client = new Client({ endpoints: [url], ca: tls?.ca, timeoutMs: 30_000, onError() {} });
  await eventually(() => assert.rejects(client.peek("missing", "k"), { code: "unknown-policy" }));
  return {
    url,
    client,
    async send(method, path, document) {
      const headers = { "Content-Type": "application/json" };
      const response = await fetch(url + path, { method, headers, body: JSON.stringify(document) });
      assert.ok(response.ok, await response.clone().text());
      return response.json();
    },
    async stop() {
      await client.close();
      child.kill("SIGKILL");
      await exited;
      rmSync(dir, { recursive: true });
    },
  };
}
