import type { NextFunction, Request, RequestHandler, Response } from "express";
import type { Client } from "./client.js";
import type { Decision } from "./decision.js";
import { Limiter, type MiddlewareOptions } from "./middleware.js";
import { admit, setResponseHeaders } from "./node-http.js";

type Args = [request: Request, response: Response];

export interface RateLimitOptions extends MiddlewareOptions<Args> {
  /** Answers a denied request. The response already has the status 429, `Retry-After` and the `RateLimit` headers. */
  onDenied?: (decision: Decision, request: Request, response: Response, next: NextFunction) => unknown;
}

/** Returns middleware for Express. A request's address is `request.ip`, which follows the setting `trust proxy`. */
export function rateLimit(client: Client, options: RateLimitOptions): RequestHandler {
  const limiter = new Limiter<Args>(client, options, (request) => request.ip);
  const { onDenied } = options;
  return (request, response, next) => {
    admit(limiter, request, response)
      .then((refusal) => {
        if (!refusal) return next();
        if (response.writableEnded) return;
        response.statusCode = refusal.status;
        if (refusal.denial && onDenied) return onDenied(refusal.denial, request, response, next);
        setResponseHeaders(response, refusal.headers);
        response.end(refusal.body);
      })
      .catch(next); // Express 4 ignores promises
  };
}
