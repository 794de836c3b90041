import type { Client } from "./client.js";
import { RlstoreError } from "./errors.js";
import { addressKey } from "./keys.js";
import { optionChecker } from "./options.js";
import type { Budget } from "./request.js";

type Getter<Args extends unknown[], T> = (...args: Args) => T | Promise<T>;

/** The options of all middleware. Its functions get the framework's request. */
export interface MiddlewareOptions<Args extends unknown[]> {
  policy: string | Getter<Args, string>;
  /**
   * Whose bucket to charge. Requests without a key are charged to their address, anonymously. Return a key only
   * after you have verified it, or callers can invent keys to get new buckets. A safe integer or a bigint is the same
   * key as its decimal digits.
   */
  key?: Getter<Args, string | number | bigint | null | undefined>;
  /** Tokens per request; 1 by default. Requests that cost 0 pass without a take. */
  cost?: number | Getter<Args, number>;
  /** Further budgets that a request must fit, such as its team's. All keys need the same `{tag}`. */
  also?: readonly Budget[] | Getter<Args, readonly Budget[] | undefined>;
  /** Whether a request may use the headroom of its limits. */
  priority?: boolean | Getter<Args, boolean | undefined>;
  /** Lets some requests pass without a take, such as health checks. */
  skip?: Getter<Args, boolean>;
}

/** The headers for the response. With `refusal`, the request must not reach its handler. */
export interface Verdict {
  headers: Record<string, string>;
  refusal?: { status: number; body: string };
}

const warnUnknown = optionChecker("rateLimit", ["policy", "key", "cost", "also", "priority", "skip"]);

const INVALID = "The request has an invalid rate limit key or cost";
const QUOTA_EXCEEDED = "https://iana.org/assignments/http-problem-types#quota-exceeded";
const UNKNOWN_SENDER = "unknown"; // the key of all requests that have neither a key nor an address

/**
 * Returns the function that decides each request, which is the same in every framework. Without `address`, a request
 * needs a key.
 */
export function limiter<Args extends unknown[]>(
  client: Client,
  settings: MiddlewareOptions<Args>,
  address?: Getter<Args, string | null | undefined>,
): (...args: Args) => Promise<Verdict> {
  warnUnknown(settings);
  const { policy, key, cost = 1, also, priority, skip } = settings;
  if (!policy) throw new TypeError("the middleware needs a policy");
  let warned = false;
  const unknownSender = () => {
    const message = `a request has no key and no IP address, so all such requests share the key "${UNKNOWN_SENDER}"; ` +
      "behind a proxy, let the framework trust it";
    if (!warned) process.emitWarning(message, { type: "RlstoreWarning", code: "unknown-sender" });
    warned = true;
    return UNKNOWN_SENDER;
  };
  return async (...args) => {
    if (await skip?.(...args)) return { headers: {} };
    const tokens = typeof cost === "function" ? await cost(...args) : cost;
    if (tokens === 0) return { headers: {} };
    const id = await key?.(...args);
    // Several users may round to one unsafe number, and NaN must not fall back to the address.
    if (typeof id === "number" && !Number.isSafeInteger(id)) return refuse(400, INVALID);
    const identity = typeof id === "number" || typeof id === "bigint" ? String(id) : id;
    const bucket = identity || (address && (addressKey(await address(...args)) ?? unknownSender()));
    if (!bucket) return refuse(400, "The request does not identify its sender");
    const name = typeof policy === "function" ? await policy(...args) : policy;
    const options = {
      cost: tokens,
      also: typeof also === "function" ? await also(...args) : also,
      priority: typeof priority === "function" ? await priority(...args) : priority,
      anonymous: !identity,
      headers: true,
    };
    try {
      const { allowed, headers } = await client.take(name, bucket, options);
      return allowed ? { headers } : refuse(429, "Quota exceeded", headers, QUOTA_EXCEEDED);
    } catch (error) {
      if (!(error instanceof RlstoreError)) throw error;
      client.onError(error);
      if (["invalid-request", "cost-exceeds-burst"].includes(error.code)) return refuse(400, INVALID);
      if (!error.retryable && error.code !== "closed") return refuse(500, "Rate limiting is misconfigured");
      return refuse(503, "Rate limiting is unavailable; retry later", { "Retry-After": "1" });
    }
  };
}

/** Answers with a problem document (RFC 9457). End users see it, so it names no key or policy. */
function refuse(status: number, title: string, headers: Verdict["headers"] = {}, type?: string): Verdict {
  return {
    headers: { ...headers, "Content-Type": "application/problem+json", "Cache-Control": "no-store" },
    refusal: { status, body: JSON.stringify({ type, title, status }) },
  };
}

/** Calls `set` for each header. The `RateLimit` headers are lists, so they keep what other middleware has set. */
export function setHeaders(
  headers: Verdict["headers"],
  get: (name: string) => string | number | string[] | null | undefined,
  set: (name: string, value: string) => unknown,
): void {
  for (const [name, value] of Object.entries(headers)) {
    const before = /^RateLimit(-Policy)?$/.test(name) && get(name);
    set(name, before ? `${String(before)}, ${value}` : value);
  }
}
