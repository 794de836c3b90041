// The routes of routes.go, in Express.
import { writeSync } from "node:fs";
import { Readable } from "node:stream";
import { pipeline } from "node:stream/promises";
import { rateLimit } from "rlstore/express";

const PARTS = 256;
const PART = Buffer.alloc(64 << 10);

export function record(step, request) {
  const line = { step, user: request.get("X-User"), address: request.socket.remoteAddress };
  writeSync(1, `${JSON.stringify(line)}\n`);
}

export function addRoutes(app, client, user, exports, quota, done) {
  app.get("/download", exports, quota, download);

  // rateLimit has no option to wait, so an application needs its own middleware.
  const waits = async (request, response, next) => {
    const hangUp = new AbortController();
    response.once("close", () => hangUp.abort());
    record("queued", request);
    const options = { maxWaitMs: 24 * 3600_000, signal: hangUp.signal };
    try {
      const turn = await client.take(request.params.policy, user(request), options);
      if (turn.allowed) next();
      else response.sendStatus(429);
    } catch (error) {
      if (!hangUp.signal.aborted) next(error);
    }
  };
  const referee = rateLimit(client, { policy: "referee", key: user });
  app.get("/wait/:policy", waits, referee, done);
}

function download(request, response) {
  record("served", request);
  if ("streamed" in request.query) pipeline(Readable.from(Array(PARTS).fill(PART)), response).catch(() => {});
  else response.end(Buffer.alloc(PARTS * PART.length));
}
