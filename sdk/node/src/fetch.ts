import type { Client } from "./client.js";
import { type WebOptions, Wrapper } from "./web.js";

export type RateLimitOptions<Rest extends unknown[] = []> = WebOptions<[request: Request, ...rest: Rest]>;

/** Wraps a handler that turns a `Request` into a `Response`. Further arguments also reach the options' functions. */
export function rateLimit<Rest extends unknown[] = []>(
  client: Client,
  options: RateLimitOptions<Rest>,
  handler: (request: Request, ...rest: Rest) => Response | Promise<Response>,
): (request: Request, ...rest: Rest) => Promise<Response> {
  const wrapper = new Wrapper<[Request, ...Rest]>(client, options);
  return (...args) => wrapper.serve(args[0], args, () => handler(...args));
}
