import { inspect } from "node:util";
import { NotAppliedError, reworded, RlstoreError } from "../errors.js";
import { performance } from "../timers.js";
import type { Hold } from "../transport/hold.js";
import { type Decision, wireOf } from "../types/decision.js";
import { optionChecker, warnOnce } from "../types/options.js";
import { type Take, wasCharged } from "../types/refunds.js";
import { check, checkPolicy, isCount } from "../types/request.js";
import { Charge, keepOpen, waitForReturns, type Store } from "./charge.js";
import { HeaderReport, type HeaderValues } from "./headers.js";
import { hasLostPeer, type Id, idToKey, isValidKey, toAddressKey } from "./keys.js";
import { checkPeer, checkProxies, ipOf, type NodeRequest, SetupError, watchBody } from "./node-request.js";

export type Getter<Args extends unknown[], T> = (...args: Args) => T | Promise<T>;

type Budgets = readonly { policy: string; key: Id }[];

/** The options common to all middleware. The callbacks receive the framework's request. */
export interface MiddlewareOptions<Args extends unknown[]> {
  policy: string | Getter<Args, string>;
  /**
   * Returns the key to charge. Requests without a key are charged to their IP address as anonymous takes. Return a key
   * only after verifying it, or callers can invent keys to get fresh buckets. An id and its string form are the same
   * key.
   */
  key?: Getter<Args, Id | null | undefined>;
  /** The tokens to charge per request. The default is 1. Requests that cost 0 pass without a take. */
  cost?: number | Getter<Args, number>;
  /** Additional budgets to check and charge, such as the user's team. All keys must have the same `{tag}`. */
  also?: Budgets | Getter<Args, Budgets | undefined>;
  /** Whether a request may use the headroom that its limits reserve for priority traffic. */
  priority?: boolean | Getter<Args, boolean | undefined>;
  /** Return true to let a request, such as a health check, pass without a take. */
  skip?: Getter<Args, boolean>;
  /**
   * Return true to refund a request, based on its response status. It isn't called if the caller disconnects before the
   * handler has set a status.
   */
  refundIf?: Getter<[status: number, request: Args[0]], boolean>;
  /** Hold a permit from the policy's concurrency limit until both the handler and the response have finished. */
  permit?: boolean;
}

/** The response to a request that must not reach its handler. */
export interface Rejection {
  status: number;
  headers: HeaderValues;
  body: string;
  /** Only with status 429, for `onDenied`. */
  denial?: Decision;
}

/** A request passes unless it has a `rejection`. It has no `charge` if the middleware has skipped it. */
export interface Verdict {
  charge?: Charge;
  rejection?: Rejection;
}

/** What the middlewares of one request share, so that they act as one. */
export class Stack {
  readonly headers: HeaderReport = new HeaderReport();
  readonly charges: Charge[] = [];
  readonly hasLeft: () => boolean;
  /** Only for wrappers: the charges whose handlers run. They go back only if those forward an inner rejection. */
  readonly running: Charge[] = [];
  /** The status with which an inner wrapper has rejected the request. */
  refusedWith?: number;
  /** Only for wrappers: whether the handler began after the caller had hung up. */
  beganLate?: boolean;

  /** `hasLeft` reports whether the caller has hung up. */
  constructor(hasLeft: () => boolean) {
    this.hasLeft = hasLeft;
  }

  /** Whether the caller has hung up, and something can go back. Otherwise the request is served, as without us. */
  get isAbandoned(): boolean {
    return this.hasLeft() && [...this.running, ...this.charges].some((charge) => charge.canGoBack);
  }

  async giveBack(): Promise<void> {
    const charges = this.hasLeft() ? [...this.running, ...this.charges] : this.charges;
    await Promise.all(charges.map((charge) => charge.giveBack()));
  }
}

/** The property of a request that has its {@link Stack}. It is the same if a process loads the package twice. */
export const STACK: unique symbol = Symbol.for("rlstore.stack");

/** Nobody reads this response, but a log may show nginx's status for a caller who has hung up. */
export const LEFT: Rejection = rejection(499, "The caller has hung up");

const INVALID = rejection(400, "The request has an invalid rate limit key or cost");
const UNIDENTIFIED = rejection(400, "The request does not identify its sender");
const MISCONFIGURED = rejection(500, "Rate limiting is misconfigured");
const UNAVAILABLE = rejection(503, "Rate limiting is unavailable; retry later", { "Retry-After": "1" });
const DENIED = rejection(429, "Quota exceeded", {}, "https://iana.org/assignments/http-problem-types#quota-exceeded");
const UNKNOWN_SENDER = "unknown"; // the key of all requests that have neither a key nor an address

const OPTIONS = ["policy", "key", "cost", "also", "priority", "skip", "refundIf", "permit", "onDenied"];
const checkOptions = optionChecker("rateLimit", OPTIONS);

/** A key or cost that the request's sender may have chosen. All other invalid input is the programmer's mistake. */
class SendersError extends NotAppliedError {}

/** What the application's functions say about a request, before it is checked. */
interface Wish {
  policy: string;
  id: unknown;
  anonymous: boolean;
  cost: number;
  also?: Budgets;
  priority?: boolean;
}

/** Decides requests, the same way in every framework. */
export class Limiter<Args extends unknown[]> {
  readonly #client: Store;
  readonly #options: MiddlewareOptions<Args>;
  readonly #address?: Getter<Args, string | null | undefined>;
  readonly #warn = warnOnce("unknown-sender");
  readonly #hasNodeRequests: boolean; // then the framework determines the address and parses the body

  /** Without `address`, a request needs a key. */
  constructor(client: Store, options: MiddlewareOptions<Args>, address?: Getter<Args, string | null | undefined>) {
    requirePolicy(options);
    checkOptions(options);
    checkRefundIf(options.refundIf);
    this.#client = client;
    this.#options = { ...options };
    this.#address = address;
    this.#hasNodeRequests = Object.is(address, ipOf);
  }

  /** Unless the request passes, this gives back its earlier charges. It throws if a function of the options does. */
  decide(stack: Stack, args: Args, incoming?: NodeRequest): Promise<Verdict> {
    return keepOpen(this.#client, async () => {
      try {
        const verdict = await this.#decide(stack, args, incoming);
        if (verdict.rejection) await stack.giveBack();
        return verdict;
      } catch (error) {
        await stack.giveBack();
        if (!(error instanceof SetupError)) throw error;
        this.#client.onError?.(error);
        return { rejection: MISCONFIGURED };
      }
    });
  }

  async #decide(stack: Stack, args: Args, incoming?: NodeRequest): Promise<Verdict> {
    const { policy, key, cost = 1, also, priority, skip, refundIf } = this.#options;
    const address = Promise.try(() => this.#address?.(...args)); // first, because a hang-up erases it
    address.catch(() => {}); // it matters only to a request without a key
    const isPeerLost = hasLostPeer(incoming?.socket ?? undefined);
    if (await skip?.(...args)) return {};
    const tokens = typeof cost === "function" ? await this.#call("cost", cost, args) : cost;
    if (tokens === 0) return {};
    const identity = key && (await this.#call("key", key, args));
    const anonymous = isMissing(identity);
    if (anonymous && !this.#address) return { rejection: UNIDENTIFIED };
    const lacksAddress = anonymous && !(await address);
    const evadesLimit = () => lacksAddress && stack.hasLeft(); // a reset erases the address before Node.js reports it
    if (evadesLimit()) return { rejection: LEFT };
    if (anonymous && this.#hasNodeRequests) checkProxies(args[0] as NodeRequest, await address);
    else if (anonymous && incoming) checkPeer(incoming, await address);
    const wish = {
      id: anonymous ? this.#senderAt(await address) : identity,
      anonymous,
      cost: tokens,
      policy: typeof policy === "function" ? await policy(...args) : policy,
      also: typeof also === "function" ? await also(...args) : also,
      priority: typeof priority === "function" ? await priority(...args) : priority,
    };
    // Without the peer's address, nothing shows that a forwarded address came from a trusted proxy.
    if (isPeerLost && typeof wish.id === "string" && toAddressKey(wish.id)) return { rejection: LEFT };
    try {
      const { take, hold } = await this.#take(wish);
      if (!take.decision.allowed) {
        stack.headers.add(take.policy, take.decision);
        return { rejection: { ...DENIED, denial: take.decision } };
      }
      const charge = new Charge(this.#client, take, hold, refundIf && ((status) => refundIf(status, args[0])));
      stack.charges.push(charge);
      if (key && anonymous) await this.#checkFallback(take, charge);
      stack.headers.add(take.policy, take.decision);
      return stack.isAbandoned || evadesLimit() ? { rejection: LEFT } : { charge };
    } catch (error) {
      if (!(error instanceof RlstoreError)) throw error;
      const advice = `policy ${JSON.stringify(wish.policy)} has a concurrency limit; its middleware needs permit: true`;
      this.#client.onError?.(error.code === "permit-required" ? reworded(error, advice) : error);
      return { rejection: rejectionFor(error) };
    }
  }

  /** Calls an option's function, and fails if its result rests on a body that hasn't been parsed yet. */
  async #call<T>(name: "key" | "cost", option: Getter<Args, T>, args: Args): Promise<T> {
    const body = this.#hasNodeRequests ? watchBody(args[0] as NodeRequest) : undefined;
    if (!body) return option(...args);
    const value = await Promise.try(option, ...args).finally(body.stop);
    // A key function may look for a token in the body, and then find it in a header.
    const hasKey = name === "key" && !isMissing(value) && !idToKey(value)?.includes("undefined");
    if (!body.wasRead || hasKey) return value;
    const advice = "register the limit as a preHandler in Fastify, or after the body parser in Express";
    throw new SetupError("unparsed-body", `the ${name} function reads request.body before it is parsed; ${advice}`);
  }

  /** Throws if the address that replaced a missing key was billed, as happens if the key function runs too early. */
  async #checkFallback({ policy, key, decision }: Take, charge: Charge): Promise<void> {
    const wire = wireOf(decision);
    const own = wire?.budgets?.[0] ?? wire;
    if (!own || own.policy?.endsWith(":anonymous") || !wasCharged(decision)) return;
    if (!decision.receipt && !charge.hasPermit) return;
    await this.#client.internal?.checkFallback?.(policy, key, own.policy_revision);
  }

  async #take({ policy, id, anonymous, cost, also, priority }: Wish): Promise<{ take: Take; hold?: Hold }> {
    checkPolicy(policy);
    const key = keyOf(id);
    const mayBeSenders = typeof cost === "number" && typeof this.#options.cost === "function";
    if (mayBeSenders && !isCount(cost, 1)) throw new SendersError("invalid-request", `the cost ${cost} is invalid`);
    check(also === undefined || Array.isArray(also), "also must be a list of budgets");
    const budgets = also?.map((each) => ({ ...each, key: keyOf(each?.key) }));
    const options = { cost, anonymous, also: budgets, priority, headers: true };
    await waitForReturns({ policy, key }, options);
    const since = performance.now();
    const permit = this.#options.permit ? await this.#client.internal.acquire(policy, key, options) : undefined;
    try {
      const decision = permit?.decision ?? (await this.#client.take(policy, key, options));
      return { take: { policy, key, options, decision, since }, hold: permit?.hold };
    } catch (error) {
      this.#client.internal?.refundLater(options, !this.#options.refundIf);
      throw error;
    }
  }

  #senderAt(address: string | null | undefined): string {
    const key = toAddressKey(address);
    if (key) return key;
    const advice = "read X-Forwarded-For with clientAddress (see docs/client-ip.md)";
    if (address?.includes(",")) throw new SetupError("address-list", `the address function returns a list; ${advice}`);
    this.#warn(`requests with neither a key nor an IP address share the key "${UNKNOWN_SENDER}"; ` +
      `make your proxy set X-Forwarded-For, or if it does, ${advice}`);
    return UNKNOWN_SENDER;
  }
}

export function requirePolicy(options?: { policy?: unknown }): void {
  if (options?.policy) return;
  throw new TypeError('the middleware needs a policy in its second argument: rateLimit(client, { policy: "api" })');
}

/** These match the source of a function that expects a request first, or a response in either place. */
const WRONG_PARAMETERS = [
  /^(?:[^(=]*\(|async)?\s*(?:req|request|res|response|reply)\s*[,)=]/,
  /^[^(=]*\(\s*(?!status|code)\w+\s*,\s*(?:res|response|reply)\b/,
  /^[^(=]*\(\s*\w+\s*,\s*(?:\{\s*statusCode\b|(\w+)\b.*[^.\w]\1\??\.statusCode\b)/s,
];

/** In Express, a request's `statusCode` is null, so `res.statusCode < 400` would refund everything. */
function checkRefundIf(refundIf: unknown): void {
  if (!WRONG_PARAMETERS.some((pattern) => pattern.test(String(refundIf)))) return;
  throw new TypeError(
    "refundIf receives (status, request), not (req, res); " +
    "write refundIf: (status) => status < 400, or for a login, read a flag that the handler sets on the request",
  );
}

/** 0 is an id, and NaN must not fall back to the address. */
function isMissing(id: unknown): boolean {
  return id instanceof Uint8Array ? id.length === 0 : !id && typeof id !== "number" && typeof id !== "bigint";
}

function keyOf(id: unknown): string {
  const key = idToKey(id);
  if (key !== undefined && isValidKey(key)) return key;
  // A sender can repeat a query parameter, which makes an array, or send digits that make no safe integer.
  if (key || typeof id === "number" || Array.isArray(id)) {
    throw new SendersError("invalid-request", "a key must be one id of up to 512 bytes, without control characters");
  }
  const found = inspect(id, { depth: -1 }); // its fields may be secret
  throw new NotAppliedError("invalid-request", `a key must be text, bytes, an integer or an id object, not ${found}`);
}

function rejectionFor(error: RlstoreError): Rejection {
  if (error instanceof SendersError || ["cost-exceeds-burst", "key-required"].includes(error.code)) return INVALID;
  return error.retryable || error.code === "closed" ? UNAVAILABLE : MISCONFIGURED;
}

/** Returns a problem document (RFC 9457). End users see it, so it names no key or policy. */
function rejection(status: number, title: string, headers: HeaderValues = {}, type?: string): Rejection {
  return {
    status,
    headers: { ...headers, "Content-Type": "application/problem+json", "Cache-Control": "no-store" },
    body: JSON.stringify({ type, title, status }),
  };
}
