// Releases the permits of a node:http response. The end of the handler can't be observed, so the end of the response is
// used instead.
import type { ServerResponse } from "node:http";
import { Socket } from "node:net";
import { Readable } from "node:stream";
import type { Charge } from "./charge.js";
import { intercept } from "./intercept.js";
import { beforeLastBytes, holdBack } from "./node-hold-back.js";

const PERMITS = Symbol.for("rlstore.permits"); // of a response; they end together
const MAX_UNSENT_BYTES = 1 << 20; // a slow caller may need long for more, so its permit lasts until they are sent

export function releaseAtEnd(charge: Charge, response: ServerResponse): void {
  const earlier = Reflect.get(response, PERMITS) as Charge[] | undefined;
  if (earlier) return void earlier.push(charge);
  const permits = [charge];
  Reflect.set(response, PERMITS, permits);
  const release = () => permits.splice(0).map((each) => each.release());
  let source: Readable | undefined;
  let isProducing = false;
  let isClosed = false;
  let isComplete = false; // behind `compression`, `writableEnded` follows much later
  beforeLastBytes(response, (method, unsent) => {
    const sourceIsStopping = source?.destroyed && (method === "end" ? source.closed === false : isProducing);
    if (isClosed && sourceIsStopping) { // an error handler ends the response, but the producer still runs
      if (method === "end") source?.once("close", release);
      return;
    }
    isComplete = true;
    const isSending = !isClosed && method !== "destroy" && response.req?.socket instanceof Socket;
    if (isSending && unsent > MAX_UNSENT_BYTES) return;
    if (permits.length > 0) holdBack(response, release());
  });
  response.on("pipe", (piped: Readable) => {
    source = piped;
    isProducing = true;
    onProducerEnd(piped, () => {
      if (source !== piped) return;
      isProducing = false;
      if (isClosed) void release();
    });
  });
  const onClose = () => {
    isClosed = true;
    const sourceHasStopped = source && !source.readableEnded && (source.closed || !isProducing);
    if (isComplete || response.writableEnded) return void release();
    if (sourceHasStopped || serverHasClosed(response)) void release();
    for (const each of permits) each.linger();
  };
  const isPipelined = !response.socket && response.req?.socket instanceof Socket; // it still waits for its socket
  const connection = isPipelined ? response.req.socket : response;
  connection.once("close", onClose);
  response.once("finish", () => {
    connection.off("close", onClose);
    onClose(); // with HTTP/2, a hang-up also causes this event
  });
}

/** Code that feeds a stream, such as a `PassThrough`, may outlive its close. `callback` may run more than once. */
function onProducerEnd(source: Readable & { writableEnded?: boolean }, callback: () => void): void {
  const isWritable = source.writableEnded !== undefined;
  const isFed = isWritable || source._destroy === Readable.prototype._destroy;
  let upstream: Readable | undefined;
  let hasEnded = source.readableEnded;
  source.prependOnceListener("end", () => (hasEnded = !source.destroyed)); // a cancel emits it, too
  intercept(source, [isWritable ? "end" : "push"], (proceed, name, [chunk]) => {
    if (name === "end" || (isFed && chunk === null)) callback();
    return proceed();
  });
  const onClose = () => {
    if (!isFed || hasEnded || source.writableEnded) callback();
    else if (upstream && !upstream.readableEnded) onProducerEnd(upstream, callback);
  };
  source.on("unpipe", (piped: Readable) => (upstream = piped));
  if (source.closed) onClose();
  else source.once("close", onClose);
}

/** A caller's hang-up shows as the end of the socket's input, or as an error with a code, such as ECONNRESET. */
function serverHasClosed({ req }: ServerResponse): boolean {
  if (req?.httpVersionMajor !== 1 || !req.socket?.destroyed) return false;
  return !req.socket.readableEnded && !("code" in Object(req.socket.errored));
}
