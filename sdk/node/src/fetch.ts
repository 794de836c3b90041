import type { Client } from "./client.js";
import { type WebOptions, Wrapper } from "./middleware/web.js";

export type RateLimitOptions<Rest extends unknown[] = [], Req extends Request = Request> =
  WebOptions<[request: Req, ...rest: Rest]>;

type Handler<Req, Rest extends unknown[]> = (request: Req, ...rest: Rest) => Response | Promise<Response>;

/**
 * Rate-limits a handler that takes a `Request` and returns a `Response`. The returned handler charges each request to a
 * policy and responds with 429 if it is denied. Any additional arguments are also passed to the callbacks in `options`.
 */
export function rateLimit<Rest extends unknown[] = [], Req extends Request = Request>(
  client: Client,
  options: RateLimitOptions<Rest, Req>,
  handler: Handler<Req, Rest>,
): (request: Req, ...rest: Rest) => Promise<Response>;
/** Rate-limits a handler. This overload applies if the callbacks in `options` take only the request. */
export function rateLimit<Rest extends unknown[] = [], Req extends Request = Request>(
  client: Client,
  options: RateLimitOptions<[], Req>,
  handler: Handler<Req, Rest>,
): (request: Req, ...rest: Rest) => Promise<Response>;
export function rateLimit(client: Client, options: RateLimitOptions, handler: Handler<Request, []>): unknown {
  const wrapper = new Wrapper(client, options);
  return (...args: [Request]) => wrapper.serve(args[0], args, () => handler(...args));
}
