import type { Client } from "./client.js";
import { type WebOptions, Wrapper } from "./middleware/web.js";

export type RateLimitOptions<Rest extends unknown[] = [], Req extends Request = Request> =
  WebOptions<[request: Req, ...rest: Rest]>;

type Handler<Req, Rest extends unknown[]> = (request: Req, ...rest: Rest) => Response | Promise<Response>;

/** Wraps a handler that turns a `Request` into a `Response`. Further arguments also reach the options' functions. */
export function rateLimit<Rest extends unknown[] = [], Req extends Request = Request>(
  client: Client,
  options: RateLimitOptions<Rest, Req>,
  handler: Handler<Req, Rest>,
): (request: Req, ...rest: Rest) => Promise<Response>;
/** The same, if the options' functions take only the request. */
export function rateLimit<Rest extends unknown[] = [], Req extends Request = Request>(
  client: Client,
  options: RateLimitOptions<[], Req>,
  handler: Handler<Req, Rest>,
): (request: Req, ...rest: Rest) => Promise<Response>;
export function rateLimit(client: Client, options: RateLimitOptions, handler: Handler<Request, []>): unknown {
  const wrapper = new Wrapper(client, options);
  return (...args: [Request]) => wrapper.serve(args[0], args, () => handler(...args));
}
