import { type CanActivate, type ExecutionContext, HttpException } from "@nestjs/common";
import type { Client } from "./client.js";
import { Limiter, type MiddlewareOptions } from "./middleware/chain.js";
import { admit, type AnyResponse, setResponseHeaders } from "./middleware/node-http.js";
import { ipOf } from "./middleware/node-request.js";
import type { Decision } from "./types/decision.js";

// eslint-disable-next-line @typescript-eslint/no-explicit-any -- as in NestJS, they depend on the platform
type Args = [request: any, response: any];

export interface RateLimitOptions extends MiddlewareOptions<Args> {
  /** Returns a custom body for the 429 response, or throws your own exception. The headers are already set. */
  onDenied?: (decision: Decision, ...args: Args) => unknown;
}

/**
 * Returns a NestJS guard that charges each request to a policy. It works on Express and Fastify. List it after the
 * guard that sets `request.user`. It rejects requests by throwing an `HttpException`, which your exception filters
 * receive.
 */
export function rateLimit(client: Client, options: RateLimitOptions): CanActivate {
  const limiter = new Limiter<Args>(client, options, ipOf);
  const { onDenied, skip } = options;
  return {
    async canActivate(context) {
      if (context.getType() !== "http") {
        if (await skip?.(...argsOutsideRoutes(context))) return true;
        throw new TypeError("this guard needs an HTTP route; let skip return true here, and use client.take");
      }
      const [request, response] = context.getArgs<[unknown, AnyResponse]>();
      const rejection = await admit(limiter, request, response);
      if (!rejection) return true;
      const own = rejection.denial && (await onDenied?.(rejection.denial, request, response));
      if (own) throw new HttpException(own, rejection.status);
      setResponseHeaders(response, rejection.headers);
      throw new HttpException(JSON.parse(rejection.body) as object, rejection.status);
    },
  };
}

/** A GraphQL resolver has the HTTP request in its third argument. Gateways and microservices have none. */
function argsOutsideRoutes(context: ExecutionContext): Args {
  const [first, second, graphql] = context.getArgs<[unknown, unknown, { req?: { res?: unknown }; reply?: unknown }?]>();
  return graphql?.req ? [graphql.req, graphql.reply ?? graphql.req.res] : [first, second];
}
