import type { Client } from "./client.js";
import { limiter, type MiddlewareOptions, setHeaders } from "./middleware.js";

export interface RateLimitOptions<Rest extends unknown[] = []> extends MiddlewareOptions<[Request, ...Rest]> {
  /** Returns the caller's IP address, for requests without a key. A `Request` has none, so ask your server. */
  address?: (request: Request, ...rest: Rest) => string | null | undefined;
}

/** Wraps a handler that turns a `Request` into a `Response`. Further arguments also reach the options' functions. */
export function rateLimit<Rest extends unknown[] = []>(
  client: Client,
  options: RateLimitOptions<Rest>,
  handler: (request: Request, ...rest: Rest) => Response | Promise<Response>,
): (request: Request, ...rest: Rest) => Promise<Response> {
  if (!options.key && !options.address) throw new TypeError("the middleware needs the option key or address");
  const { address, ...common } = options;
  const decide = limiter<[Request, ...Rest]>(client, common, address);
  return async (...args) => {
    const { headers, refusal } = await decide(...args);
    if (refusal) return new Response(refusal.body, { status: refusal.status, headers });
    const original = await handler(...args);
    if (original.status < 200) return original; // an upgrade or a network error, which can't be copied
    const response = new Response(original.body, original); // the headers of fetch() and redirect() are immutable
    setHeaders(headers, (name) => response.headers.get(name), (name, value) => response.headers.set(name, value));
    return response;
  };
}
