// Delays a node:http response until its refunds and releases are done. After the response, the caller's next request
// may reach another process, and a serverless platform may freeze this one.
import type { ServerResponse } from "node:http";
import { Socket } from "node:net";
import { waitAtMost } from "./charge.js";
import { intercept, type Method } from "./intercept.js";

const WAITS = Symbol.for("rlstore.waits"); // shared, because overlapping intercepts would restore each other's methods

/** With a `Content-Length`, the caller has the whole response after the last `write`, even before `end`. */
export function beforeLastBytes(response: ServerResponse, callback: (method: string, unsent: number) => void): void {
  let written = 0;
  let sent = 0;
  response.on("drain", () => (sent = written));
  intercept(response, ["end", "destroy", "write"], (proceed, name, [chunk, encoding]) => {
    const isData = typeof chunk === "string" || ArrayBuffer.isView(chunk);
    if (isData) written += Buffer.byteLength(chunk as string, encoding as BufferEncoding);
    if (name !== "write" || written >= Number(response.getHeader("Content-Length"))) callback(name, written - sent);
    return proceed();
  });
}

/**
 * Keeps the rest of a response from its caller until `work` ends or the wait times out. That happens beneath the
 * response, because frameworks rely on `end()` taking effect at once. Adapters without a socket wait for its events.
 */
export function holdBack(response: ServerResponse & { stream?: object }, work: Promise<unknown>[]): void {
  const socket = response.socket instanceof Socket ? response.socket : undefined;
  const wire = response.req?.httpVersionMajor === 2 ? response.stream : socket;
  const target: object & { [WAITS]?: Promise<void>[] } = wire ?? response;
  const waits = (target[WAITS] ??= []);
  waits.push(waitAtMost(work));
  if (waits.length > 1) return;
  const calls: Method[] = [];
  const restore = intercept(target, wire ? ["_write", "_writev", "_final", "destroy"] : ["emit"], (call) => {
    calls.push(call);
    return wire ?? true;
  });
  void (async () => {
    for (const wait of waits) await wait; // includes those that are added in the meantime
    waits.length = 0;
    restore();
    for (const call of calls) call();
  })();
}
