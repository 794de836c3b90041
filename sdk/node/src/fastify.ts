import type { FastifyReply, FastifyRequest } from "fastify";
import type { Client } from "./client.js";
import { Limiter, type MiddlewareOptions } from "./middleware/chain.js";
import { admit } from "./middleware/node-http.js";
import { ipOf } from "./middleware/node-request.js";
import type { Decision } from "./types/decision.js";

type Args = [request: FastifyRequest, reply: FastifyReply];

export interface RateLimitOptions extends MiddlewareOptions<Args> {
  /**
   * Produces a custom response to a denied request. Like a handler, it can send, return or throw. Status 429,
   * `Retry-After` and the `RateLimit` headers are already set on the reply.
   */
  onDenied?: (decision: Decision, ...args: Args) => unknown;
}

/**
 * Returns a Fastify hook that charges each request to a policy and responds with 429 if it is denied. Register it as
 * `onRequest`, or as `preHandler` if it needs the parsed body. Requests without a key are charged to `request.ip`,
 * which depends on the `trustProxy` setting.
 */
export function rateLimit(client: Client, options: RateLimitOptions): (...args: Args) => Promise<unknown> {
  const limiter = new Limiter<Args>(client, options, ipOf);
  const { onDenied } = options;
  return async (request, reply) => {
    const rejection = await admit(limiter, request, reply);
    if (!rejection || reply.sent) return;
    reply.code(rejection.status);
    if (rejection.denial && onDenied) {
      const payload = await onDenied(rejection.denial, request, reply);
      if (payload !== undefined) reply.send(payload);
    } else {
      reply.headers(rejection.headers).send(rejection.body);
    }
    await reply;
    // If the caller hangs up during an `onSend` hook, the reply counts as unsent, and Fastify would run the handler.
    if (!reply.sent) reply.hijack();
  };
}
