import type { FastifyReply, FastifyRequest } from "fastify";
import type { Client } from "./client.js";
import { Limiter, type MiddlewareOptions } from "./middleware/chain.js";
import { admit } from "./middleware/node-http.js";
import { ipOf } from "./middleware/proxy-warning.js";
import type { Decision } from "./types/decision.js";

type Args = [request: FastifyRequest, reply: FastifyReply];

export interface RateLimitOptions extends MiddlewareOptions<Args> {
  /**
   * Answers a denied request like a handler: it sends, returns or throws. The reply already has the status 429,
   * `Retry-After` and the `RateLimit` headers.
   */
  onDenied?: (decision: Decision, ...args: Args) => unknown;
}

/**
 * Returns a hook for Fastify's `onRequest` or `preHandler`. Only the latter runs after the body is parsed. A request's
 * address is `request.ip`, which follows the setting `trustProxy`.
 */
export function rateLimit(client: Client, options: RateLimitOptions): (...args: Args) => Promise<unknown> {
  const limiter = new Limiter<Args>(client, options, ipOf);
  const { onDenied } = options;
  return async (request, reply) => {
    const refusal = await admit(limiter, request, reply);
    if (!refusal || reply.sent) return;
    reply.code(refusal.status);
    if (refusal.denial && onDenied) {
      const payload = await onDenied(refusal.denial, request, reply);
      if (payload !== undefined) reply.send(payload);
    } else {
      reply.headers(refusal.headers).send(refusal.body);
    }
    await reply;
    // If the caller hangs up during an `onSend` hook, the reply counts as unsent, and Fastify would run the handler.
    if (!reply.sent) reply.hijack();
  };
}
