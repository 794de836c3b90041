// A user's program, which the Go tests compile to CommonJS against the installed package.
import { Client, NotAppliedError, type Settlement } from "rlstore";
import { rateLimit as forExpress } from "rlstore/express";
import { withPolicy } from "rlstore/express-rate-limit";
import { rateLimit as forFastify } from "rlstore/fastify";
import { rateLimit as forFetch } from "rlstore/fetch";
import { rateLimit as forHono } from "rlstore/hono";

const client = new Client({ endpoints: ["http://127.0.0.1:1"] });
forExpress(client, { policy: "api" });
forFastify(client, { policy: "api" });
forFetch(client, { policy: "api", key: () => 42 }, () => new Response());
forHono(client, { policy: "api", key: () => 42, refundIf: (status) => status >= 500 });
withPolicy(client, "api");
// @ts-expect-error The types have arrived.
export const wrong: Settlement = { committed: "all" };

client.take("api", "").catch((error) => console.log(error instanceof NotAppliedError ? error.code : error));
