import type { FastifyReply, FastifyRequest } from "fastify";
import type { Client } from "./client.js";
import { limiter, type MiddlewareOptions, setHeaders } from "./middleware.js";

type Args = [request: FastifyRequest, reply: FastifyReply];

export type RateLimitOptions = MiddlewareOptions<Args>;

/**
 * Returns a hook for Fastify's `onRequest` or `preHandler`. A request's address is `request.ip`, which follows the
 * setting `trustProxy`.
 */
export function rateLimit(client: Client, options: RateLimitOptions): (...args: Args) => Promise<unknown> {
  const decide = limiter(client, options, (request) => request.ip);
  return async (request, reply) => {
    const { headers, refusal } = await decide(request, reply);
    setHeaders(headers, (name) => reply.getHeader(name), (name, value) => reply.header(name, value));
    return refusal && reply.code(refusal.status).send(refusal.body);
  };
}
