import type { Request, RequestHandler, Response } from "express";
import type { Client } from "./client.js";
import { limiter, type MiddlewareOptions, setHeaders } from "./middleware.js";

export type RateLimitOptions = MiddlewareOptions<[request: Request, response: Response]>;

/** Returns middleware for Express. A request's address is `request.ip`, which follows the setting `trust proxy`. */
export function rateLimit(client: Client, options: RateLimitOptions): RequestHandler {
  const decide = limiter(client, options, (request) => request.ip);
  return (request, response, next) => {
    decide(request, response)
      .then(({ headers, refusal }) => {
        setHeaders(headers, (name) => response.getHeader(name), (name, value) => response.setHeader(name, value));
        if (refusal) response.status(refusal.status).end(refusal.body);
        else next();
      })
      .catch(next); // Express 4 ignores promises
  };
}
