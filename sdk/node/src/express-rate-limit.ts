import { isIPv6 } from "node:net";
import { finished } from "node:stream";
import type { Request, Response } from "express";
import type { ClientRateLimitInfo, Options, Store } from "express-rate-limit";
import type { Client, ResetOptions } from "./client.js";
import { setHeaders } from "./middleware/headers.js";
import { addressKey, toKey } from "./middleware/keys.js";
import { beforeLastBytes, holdBack } from "./middleware/node-hold-back.js";
import { checkProxies, ipOf, SetupError } from "./middleware/node-request.js";
import { performance } from "./timers.js";
import type { Decision, LimitState, State } from "./types/decision.js";
import { refundsOf, type Take, wasCharged } from "./types/refunds.js";
import type { KeyOptions } from "./types/request.js";

/**
 * Returns express-rate-limit options that use rlstore as the store: `rateLimit(withPolicy(client, "api"))`. The limit
 * then comes from the policy, so the `limit`, `max` and `windowMs` options are errors.
 *
 * It returns options rather than just a store because express-rate-limit would otherwise put `limit` and `windowMs` in
 * the headers, and `skipFailedRequests` would refund denied requests, which were never charged. The returned store
 * handles both the headers and the refunds itself.
 */
export function withPolicy(
  client: Client,
  policy: string,
  options: Partial<Options> & ResetOptions = {},
): Partial<Options> {
  const { anonymous, keepUsage, ...wanted } = options;
  const ignored = (["limit", "max", "windowMs"] as const).find((name) => wanted[name] !== undefined);
  if (ignored) throw limitInCode(policy, ignored);
  const store = new PolicyStore(client, policy, { anonymous, keepUsage }, wanted);
  const overrides: Partial<Options> = {
    store,
    limit: store.limit,
    legacyHeaders: false,
    standardHeaders: false,
    skipFailedRequests: false,
    skipSuccessfulRequests: false,
  };
  if (usesOurNetworks(wanted)) {
    // The store finds the network, because early releases of express-rate-limit 8 put all of ::ffff:0:0/96 in one.
    // The function is wrapped because express-rate-limit reports a key generator whose source mentions `request.ip`.
    overrides.keyGenerator = (request) => checkedAddress(request);
  } else if (!wanted.keyGenerator) {
    // `ipv6Subnet` needs the original key generator, so only `skip` receives the request before the take.
    overrides.skip = async (request, response) => {
      if (await wanted.skip?.(request, response)) return true;
      checkProxies(request, request.ip);
      if (request.ip === ipOf(request)) return false;
      throw new TypeError('with ipv6Subnet on a Unix socket, all users would share a bucket; set "trust proxy" to 1');
    };
  }
  return { ...wanted, ...overrides };
}

function checkedAddress(request: Request): string {
  checkProxies(request, request.ip);
  return String(ipOf(request));
}

function limitInCode(policy: string, option: string): TypeError {
  return new TypeError(`the limit comes from the policy ${JSON.stringify(policy)}; set it there, and remove ${option}`);
}

const usesOurNetworks = (options: Partial<Options>) => !options.keyGenerator && options.ipv6Subnet === undefined;

class PolicyStore implements Store {
  readonly prefix: string; // the policy's name; express-rate-limit reads it to tell stores apart

  readonly #client: Client;
  readonly #options: KeyOptions;
  readonly #keepUsage?: boolean;
  readonly #wanted: Partial<Options>;
  #isLimitReplaced = false; // as in { ...withPolicy(client, "api"), limit: 1000 }, which would let denials pass
  #passesOnError = false;
  #current!: Take; // of the request that express-rate-limit is handling right now

  constructor(client: Client, policy: string, { keepUsage, ...options }: ResetOptions, wanted: Partial<Options>) {
    this.#client = client;
    this.prefix = policy;
    this.#options = options;
    this.#keepUsage = keepUsage;
    this.#wanted = wanted;
  }

  /** express-rate-limit only logs what this throws, so the requests fail instead. */
  init(options: Options): void {
    this.#isLimitReplaced = options.limit !== this.limit;
    this.#passesOnError = options.passOnStoreError;
  }

  async increment(given: unknown): Promise<ClientRateLimitInfo> {
    if (this.#isLimitReplaced) return this.#refuse();
    const key = this.#keyOf(given);
    const since = performance.now();
    const decision = await this.#client.take(this.prefix, key, { ...this.#options, headers: true });
    // express-rate-limit denies a request if it has more hits than the limit.
    const hits = decision.allowed ? Math.max(usedOf(decision), 1) : limitOf(decision) + 1;
    const select = () => (this.#current = { policy: this.prefix, key, options: this.#options, decision, since });
    return {
      resetTime: new Date(Date.now() + waitMsOf(decision)),
      // express-rate-limit reads this and then calls `limit`, without an await. Nothing else links the two calls.
      get totalHits() {
        select();
        return hits;
      },
    };
  }

  /** Fails a request because the limit was replaced. If an error would let the request pass, it is denied instead. */
  #refuse(): ClientRateLimitInfo {
    const error = limitInCode(this.prefix, "limit");
    if (!this.#passesOnError) throw error;
    this.#client.onError(new SetupError("limit-in-code", error.message));
    return { totalHits: Number.MAX_SAFE_INTEGER, resetTime: undefined };
  }

  /** Returns the limit of the current request, and prepares its response. */
  readonly limit = (request: Request, response: Response): number => {
    const take = this.#current;
    const { decision } = take;
    const headers = headersOf(decision, this.#wanted);
    setHeaders(headers, (name) => response.getHeader(name), (name, value) => response.setHeader(name, value));
    const skips = this.#wanted.skipFailedRequests || this.#wanted.skipSuccessfulRequests;
    if (skips && wasCharged(decision)) this.#settleAtEnd(take, request, response);
    return limitOf(decision);
  };

  async get(key: unknown): Promise<ClientRateLimitInfo> {
    const state = await this.#client.peek(this.prefix, this.#keyOf(key), this.#options);
    const isBlocked = state.limit === 0 && state.retryAfterMs > 0; // then it has no hits left
    const totalHits = isBlocked ? limitOf(state.limits[0] ?? state) : usedOf(state);
    return { totalHits, resetTime: new Date(Date.now() + state.resetAfterMs) };
  }

  async decrement(key: unknown): Promise<void> {
    await this.#client.refund(this.prefix, this.#keyOf(key), this.#options);
  }

  /** Resets a key, like `Client.reset`. Requires the `write` role. */
  resetKey(key: unknown): Promise<void> {
    return this.#client.reset(this.prefix, this.#keyOf(key), { ...this.#options, keepUsage: this.#keepUsage });
  }

  /** The store of express-rate-limit accepts any value as a key, so this one does too. */
  #keyOf(key: unknown): string {
    return toKey(usesOurNetworks(this.#wanted) && typeof key === "string" && isIPv6(key) ? addressKey(key) : key);
  }

  #settleAtEnd(take: Take, request: Request, response: Response): void {
    let settled: Promise<void> | undefined;
    // It starts in a microtask, so that `requestWasSuccessful` sees what a handler sets right after responding.
    const settle = (isComplete: boolean) => (settled ??= Promise.resolve()
      .then(() => this.#refundIfSkipped(take, request, response, isComplete))
      .catch(this.#client.onError));
    beforeLastBytes(response, (method) => {
      if (!settled) holdBack(response, [settle(method !== "destroy")]);
    });
    finished(response, () => void settle(response.writableEnded));
  }

  async #refundIfSkipped(take: Take, request: Request, response: Response, isComplete: boolean): Promise<void> {
    const { requestWasSuccessful = () => response.statusCode < 400, ...skip } = this.#wanted;
    // A caller who hangs up on a good answer has had some of it, so that request has neither failed nor succeeded.
    const answered = isComplete || response.headersSent;
    const failed = !answered || !(await requestWasSuccessful(request, response));
    const skipped = failed ? skip.skipFailedRequests : skip.skipSuccessfulRequests && isComplete;
    if (skipped) await Promise.all(refundsOf(take).map((refund) => this.#client.refund(...refund)));
  }
}

const limitOf = (state: LimitState) => Math.max(state.limit, 1); // a decision without a bucket has the limit 0
const usedOf = (state: State) => state.limit - state.remaining;
const waitMsOf = (decision: Decision) => (decision.allowed ? decision.resetAfterMs : decision.retryAfterMs);

/**
 * Returns the limit for headers that can describe only one. It comes from the node's `RateLimit` header, because a
 * decision doesn't say which limits deny nothing.
 */
function tightestOf(decision: Decision) {
  const items = (decision.headers["RateLimit"] ?? "").matchAll(/"([^"]+)";r=(\d+);t=(\d+)/g);
  const listed = Array.from(items, ([, name, left, wait]) => {
    const state = decision.limits.find((each) => each.name === name) ?? decision;
    const remaining = Number(left);
    const limit = Math.max(state.limit, remaining); // with credits, more can remain than the limit has
    const retryAfterMs = decision.allowed ? 0 : state.retryAfterMs;
    return { limit, remaining, retryAfterMs, share: remaining / Math.max(limit, 1), waitSeconds: Number(wait) };
  });
  return listed.sort((a, b) => b.retryAfterMs - a.retryAfterMs || a.share - b.share).at(0);
}

function headersOf(decision: Decision, options: Partial<Options>): Record<string, string> {
  const { legacyHeaders = true, standardHeaders } = options;
  const headers: Record<string, string> = {};
  const copy = (name: string) => decision.headers[name] && (headers[name] = decision.headers[name]);
  const tightest = tightestOf(decision);
  const describe = (prefix: string, nowSeconds: number) => {
    if (!tightest?.limit) return;
    headers[`${prefix}-Limit`] = String(tightest.limit);
    headers[`${prefix}-Remaining`] = String(tightest.remaining);
    headers[`${prefix}-Reset`] = String(nowSeconds + tightest.waitSeconds);
  };
  if (legacyHeaders) describe("X-RateLimit", Math.ceil(Date.now() / 1000)); // express-rate-limit sends a Unix time
  if (standardHeaders === true || standardHeaders === "draft-6") describe("RateLimit", 0);
  if (standardHeaders) ["RateLimit", "RateLimit-Policy"].forEach(copy);
  if (legacyHeaders || standardHeaders) copy("Retry-After");
  return headers;
}
