import type { Context, MiddlewareHandler } from "hono";
import type { Client } from "./client.js";
import { type WebOptions, Wrapper } from "./middleware/web.js";

export type RateLimitOptions = WebOptions<[context: Context]>;

/**
 * Returns Hono middleware that charges each request to a policy and responds with 429 if it is denied. The callbacks in
 * `options` receive the Hono context.
 */
export function rateLimit(client: Client, options: RateLimitOptions): MiddlewareHandler {
  const wrapper = new Wrapper(client, options);
  return async (context, next) => {
    const handler = () => next().then(() => (context.finalized ? context.res : undefined));
    const response = await wrapper.serve(context.req.raw, [context], handler);
    if (!response) return;
    // Hono copies the old response's headers over the new one's. Only a rejection needs that, for CORS headers.
    context.res = context.finalized ? undefined : context.res;
    context.res = response;
  };
}
