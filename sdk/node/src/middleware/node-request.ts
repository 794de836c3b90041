// The address and body of a request in Express or Fastify, both of which depend on how the application is set up.
import type { IncomingHttpHeaders } from "node:http";
import { NotAppliedError } from "../errors.js";
import { addressKey, type Connection, isUnixSocket, toAddressKey } from "./keys.js";

/** A mock may lack any of these. */
export interface NodeRequest {
  ip?: string;
  method?: string;
  headers?: IncomingHttpHeaders;
  socket?: Connection;
  body?: unknown;
  /** Only in Fastify. */
  is404?: boolean;
}

/** A mistake in the application's setup that only a request can reveal. It fails just that request. */
export class SetupError extends NotAppliedError {}

/** Match the keys of the addresses in Go's `clientip.IsPrivate`. Both ::1 and Istio's ::6 are in ::/64. */
const INTERNAL = [
  /^(?:10|127|169\.254|192\.168)\./,
  /^172\.(?:1[6-9]|2\d|3[01])\./, // 172.16.0.0/12
  /^100\.(?:6[4-9]|[7-9]\d|1[01]\d|12[0-7])\./, // 100.64.0.0/10
  /^f[cd][\da-f]{2}:|^fe[89ab][\da-f]:|^::\/64$/,
];

const TRUST_ADVICE =
  `set "trust proxy" in Express or trustProxy in Fastify to your proxies' network, such as "10.0.0.0/8" ` +
  "(see docs/client-ip.md)";

function hopsOf(request: NodeRequest): string[] {
  return String(request.headers?.["x-forwarded-for"] ?? "").split(",").map((hop) => hop.trim()).filter(Boolean);
}

/** Returns a request's address according to the framework's trusted proxies. A Unix socket's peer is one more. */
export function ipOf(request: NodeRequest): string | undefined {
  const { ip } = request;
  if (ip || !isUnixSocket(request.socket)) return ip;
  const hops = hopsOf(request);
  const peer = hops.pop();
  return peer && (ipIfSentBy(request, peer, hops) ?? peer);
}

/** Throws if the proxy settings make `address`, the result of {@link ipOf}, useless as a key. */
export function checkProxies(request: NodeRequest, address: string | null | undefined): void {
  const hops = hopsOf(request);
  if (hops.length === 0) return;
  if (trustsEveryone(request)) {
    const problem = "the application trusts every proxy, so anyone can bypass a limit by forging X-Forwarded-For";
    throw new SetupError("permissive-trust-proxy", `${problem}; ${TRUST_ADVICE}`);
  }
  checkForwarder(hops, addressKey(address), TRUST_ADVICE);
}

/** Throws if `address`, the result of an application's function, is a proxy's because it is the connection's peer. */
export function checkPeer(request: NodeRequest, address: string | null | undefined): void {
  const key = toAddressKey(address);
  if (key !== addressKey(request.socket?.remoteAddress)) return;
  const advice = "return clientAddress(socket, forwardedFor, networks) from address (see docs/client-ip.md)";
  checkForwarder(hopsOf(request), key, advice);
}

function checkForwarder(hops: string[], key: string | undefined, advice: string): void {
  if (!key || hops.length === 0) return;
  if (!INTERNAL.some((network) => network.test(key)) || hops.some((hop) => addressKey(hop) === key)) return;
  const problem = `requests with X-Forwarded-For would all share the bucket of the proxy's address ${key}`;
  throw new SetupError("untrusted-proxy", `${problem}; ${advice}`);
}

const selective = new WeakSet<object>(); // the applications that distrust some proxies, by their requests' prototype

function trustsEveryone(request: NodeRequest): boolean {
  const application = (Object.getPrototypeOf(request) as object | null) ?? request;
  if (selective.has(application)) return false;
  const forged = "192.0.2.251";
  const stranger = "198.51.100.1";
  const hops = [forged, ...Array<string>(10).fill(stranger)]; // more than any real count of trusted hops
  if (ipIfSentBy(request, stranger, hops) === forged) return true;
  selective.add(application);
  return false;
}

/** Fastify doesn't expose its trusted proxies, so this reads the `ip` of a stand-in request. */
function ipIfSentBy(request: NodeRequest, peer: string, hops: string[]): string | undefined {
  const raw = { headers: { "x-forwarded-for": hops.join() }, socket: { remoteAddress: peer } };
  try {
    return (Object.create(request, Object.getOwnPropertyDescriptors({ ...raw, raw })) as NodeRequest).ip;
  } catch {
    return undefined; // the application's own getter or trust function needs a real request
  }
}

/** Matches forms and JSON documents, but not the types that handlers read as a stream, such as NDJSON. */
const PARSED_TYPES = /^[^;]*((?<!nd)json(?!l|-?seq|-?lines)|urlencoded)/i;

/** Express's parsers always create `body`. In Fastify it always exists, and a parser may leave it undefined. */
function awaitsParser(request: NodeRequest): boolean {
  const { headers = {}, method = "GET" } = request;
  if (["GET", "HEAD"].includes(method) || !mayHaveBody(headers)) return false;
  if (!PARSED_TYPES.test(headers["content-type"] ?? "")) return false;
  if (!("raw" in request)) return !("body" in request);
  return request.body === undefined && !request.is404 && !isPastFastifyParser(request);
}

function mayHaveBody(headers: IncomingHttpHeaders): boolean {
  if (headers["content-length"] !== undefined) return Number(headers["content-length"]) > 0;
  return "transfer-encoding" in headers || ":method" in headers; // HTTP/2 needs neither header for a body
}

/** Fastify doesn't expose a request's phase, but has set both symbols by then. If it renames one, this is false. */
function isPastFastifyParser(request: NodeRequest): boolean {
  const names = Object.getOwnPropertySymbols(request).map((symbol) => symbol.description);
  return names.includes("fastify.RequestPayloadStream") && names.includes("fastify.request.contentType");
}

/** If a request's body hasn't been parsed yet, this records until `stop` whether it is read anyway. */
export function watchBody(request: NodeRequest): { wasRead: boolean; stop: () => void } | undefined {
  if (!awaitsParser(request)) return undefined;
  const hadBody = "body" in request;
  const get = () => void (watch.wasRead = true);
  const set = (value: unknown) => {
    watch.wasRead = false; // the function has run a parser itself
    Object.defineProperty(request, "body", { value, writable: true, enumerable: true });
  };
  const stop = () => {
    if (Object.getOwnPropertyDescriptor(request, "body")?.writable) return;
    delete request.body;
    if (hadBody) request.body = undefined;
  };
  const watch = { wasRead: false, stop };
  Object.defineProperty(request, "body", { get, set, configurable: true });
  return watch;
}
