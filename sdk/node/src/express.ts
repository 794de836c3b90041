import type { NextFunction, Request, Response } from "express";
import type { Client } from "./client.js";
import { Limiter, type MiddlewareOptions } from "./middleware/chain.js";
import { admit, setResponseHeaders } from "./middleware/node-http.js";
import { ipOf } from "./middleware/node-request.js";
import type { Decision } from "./types/decision.js";

// eslint-disable-next-line @typescript-eslint/no-explicit-any -- with unknown, a RequestHandler is no Middleware
type AnyRequest = Request<any, any, any, any>;

/** The type is generic so that Express can infer a route's types from its path and its other handlers. */
type Middleware = <In extends AnyRequest, Out extends Response>(request: In, response: Out, next: NextFunction) => void;

export interface RateLimitOptions<Req = Request> extends MiddlewareOptions<[request: Req, response: Response]> {
  /**
   * Sends a custom response to a denied request. Status 429, `Retry-After` and the `RateLimit` headers are already set.
   */
  onDenied?: (decision: Decision, request: Req, response: Response, next: NextFunction) => unknown;
}

/**
 * Returns Express middleware that charges each request to a policy and responds with 429 if it is denied. Requests
 * without a key are charged to `request.ip`, which depends on the `trust proxy` setting.
 */
export function rateLimit<R extends AnyRequest = Request>(client: Client, options: RateLimitOptions<R>): Middleware {
  const limiter = new Limiter<[R, Response]>(client, options, ipOf);
  const { onDenied } = options;
  return (routed: AnyRequest, response: Response, next) => {
    const request = routed as R;
    admit(limiter, request, response)
      .then((rejection) => {
        if (!rejection) return next();
        if (response.writableEnded) return;
        response.statusCode = rejection.status;
        if (rejection.denial && onDenied) return onDenied(rejection.denial, request, response, next);
        setResponseHeaders(response, rejection.headers);
        response.end(rejection.body);
      })
      .catch(next); // Express 4 ignores promises
  };
}
