// Middleware logic shared by all frameworks built on node:http.
import type { ServerResponse } from "node:http";
import { type Limiter, type Rejection, Stack, STACK } from "./chain.js";
import type { Charge } from "./charge.js";
import { type HeaderValues, setHeaders } from "./headers.js";
import { delayHangUp, hasHungUp, repeatClose } from "./node-hang-ups.js";
import { holdBack } from "./node-hold-back.js";
import { releaseAtEnd } from "./node-permits.js";

/** Express extends the response of node:http, and Fastify wraps it. */
export type AnyResponse = ServerResponse | Reply;

interface Reply extends Pick<ServerResponse, "getHeader"> {
  raw: ServerResponse;
  header(name: string, value: string): unknown;
}

const rawOf = (response: AnyResponse) => ("writeHead" in response ? response : response.raw);

/** Decides a request and sets its rate limit headers. It returns undefined if the request passes. */
export async function admit<Args extends [request: unknown, response: AnyResponse]>(
  limiter: Limiter<Args>,
  ...args: Args
): Promise<Rejection | undefined> {
  const response: ServerResponse & { [STACK]?: Stack } = rawOf(args[1]);
  const isOver = () => hasHungUp(response) || response.writableEnded; // say, a timeout has answered meanwhile
  const stack = (response[STACK] ??= new Stack(isOver));
  if (response.headersSent) stack.charges.length = 0; // a handler has served the request, and then called next()
  const { charge, rejection } = await delayHangUp(response, limiter.decide(stack, args, response.req));
  if (!rejection && hasHungUp(response)) repeatClose(response);
  if (charge?.wantsStatus) followStatus(charge, response);
  if (charge?.hasPermit) releaseAtEnd(charge, response);
  setResponseHeaders(args[1], stack.headers.flush());
  return rejection;
}

export function setResponseHeaders(response: AnyResponse, headers: HeaderValues): void {
  if (rawOf(response).headersSent) return;
  const set = "writeHead" in response ? response.setHeader.bind(response) : response.header.bind(response);
  setHeaders(headers, (name) => response.getHeader(name), set);
}

/** Node.js has no event for the moment at which the status is set, but every response passes through `writeHead`. */
function followStatus(charge: Charge, response: ServerResponse): void {
  const writeHead = response.writeHead.bind(response) as (...args: unknown[]) => ServerResponse;
  response.writeHead = (...args: unknown[]) => {
    const result = writeHead(...args);
    const refund = hasHungUp(response) ? undefined : charge.answered(response.statusCode);
    if (refund) holdBack(response, [refund]);
    return result;
  };
}
