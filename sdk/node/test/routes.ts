// A user's routes, which must compile with `strict`.
import express, { type Request as ExpressRequest, type RequestHandler } from "express";
import type { Client } from "rlstore";
import { rateLimit, type RateLimitOptions } from "rlstore/express";
import { rateLimit as forFetch } from "rlstore/fetch";

declare const client: Client;
declare const options: RateLimitOptions;
declare const typed: RequestHandler<{ id: number }, { ok: true }, { text: string }, { page: number }, { user: string }>;
const [app, policy] = [express(), "api"];
const limit = rateLimit(client, { policy, key: (request) => request.get("user") });

app.use(limit, [limit], (request: ExpressRequest) => request.ip);
app.get("/:id", limit, (request, response) => response.send(request.params.id.toUpperCase() + request.body.text));
app.get("/:id", rateLimit(client, { policy, key: ({ params }) => params.id }), ({ params }) => params.id.trim());
// @ts-expect-error The route has no such parameter.
app.get("/:id", limit, (request) => request.params.other);
app.post("/:id", limit, typed);
app.post("/:id", rateLimit(client, { policy, key: ({ params }: ExpressRequest<{ id: number }>) => params.id }), typed);
export const plain: RequestHandler = rateLimit(client, options);
export const replaced: ReturnType<typeof rateLimit> = plain;

type NextRequest = Request & { nextUrl: URL };
const route = (request: NextRequest, context: { params: Promise<object> }) => Response.json([request.nextUrl, context]);
forFetch(client, { policy, key: (request) => request.nextUrl.host }, route);
forFetch(client, { policy, key: (request: Request) => request.url }, route);
forFetch<[string]>(client, { policy, address: (request, ip) => ip }, () => new Response());
