// Finds out when the work behind a piped stream has ended.
import type { Readable } from "node:stream";
import { after } from "../timers.js";
import { intercept } from "./intercept.js";

const QUIET_MS = 500; // longer than the usual gap between a model's tokens

/** A `PassThrough` or `Transform` closes at a hang-up, but the stream or the code that feeds it may go on. */
export function onProducerEnd(source: Readable & { writableEnded?: boolean }, callback: () => void): void {
  let upstream: Readable | undefined;
  source.on("unpipe", (piped: Readable) => (upstream = piped));
  const onClose = () => {
    if (source.writableEnded !== false) callback();
    else if (upstream?.destroyed && !upstream.readableEnded) onProducerEnd(upstream, callback);
    else onLastWrite(source, callback);
  };
  if (source.closed) onClose();
  else source.once("close", onClose);
}

/** Waits for `end()` or for silence. The more a writer has ignored the close, the longer it must be silent. */
function onLastWrite(closed: Readable, callback: () => void): void {
  let writes = 0;
  const wait = () => after(QUIET_MS * (writes + 1), callback, { keepsAlive: false });
  let stopWaiting = wait();
  intercept(closed, ["write", "end"], (proceed, name) => {
    stopWaiting();
    writes++;
    if (name === "end") callback();
    else stopWaiting = wait();
    return proceed();
  });
}
