// Finds out when the work behind a piped stream has ended.
import { Readable } from "node:stream";
import { after, performance } from "../timers.js";
import { intercept } from "./intercept.js";

type Source = Readable & { writableEnded?: boolean };

const MIN_QUIET_MS = 500; // longer than the usual gap between a model's tokens

/**
 * Most streams stop their producer before they close. But code that feeds a stream, such as a `PassThrough`, may go on.
 * That code has ended if it ends the stream, or has fallen silent since the close. `callback` may run more than once.
 */
export function onProducerEnd(source: Source, callback: () => void): void {
  const isWritable = source.writableEnded !== undefined;
  const isFed = isWritable || source._destroy === Readable.prototype._destroy;
  let upstream: Source | undefined;
  let lastChunkAt = performance.now();
  let quietMs = MIN_QUIET_MS;
  let stopWaiting = () => {};
  const noteActivity = () => {
    quietMs = Math.max(quietMs, 2 * (performance.now() - lastChunkAt));
    lastChunkAt = performance.now();
    if (!isFed || !source.closed) return;
    stopWaiting();
    stopWaiting = after(quietMs, callback, { keepsAlive: false });
    quietMs += MIN_QUIET_MS; // each further chunk shows that the code ignores the close
  };
  intercept(source, isWritable ? ["write", "end"] : ["push"], (proceed, name, [chunk]) => {
    if (name === "end" || chunk === null) callback();
    else noteActivity();
    return proceed();
  });
  const onClose = () => {
    if (!isFed || hasAllData(source)) callback();
    else if (upstream && !hasAllData(upstream)) onProducerEnd(upstream, callback);
    else if (source.readableDidRead) noteActivity(); // before the first chunk, silence means nothing
  };
  source.on("unpipe", (piped: Source) => (upstream = piped));
  if (source.closed) onClose();
  else source.once("close", onClose);
}

const hasAllData = (stream: Source) => stream.readableEnded || stream.writableEnded;
