import { randomBytes } from "node:crypto";
import { inspect } from "node:util";
import { NotAppliedError } from "../errors.js";

/** A cost for each limit of a policy, such as `{ tokens: 1200, requests: 1 }`. */
export type Costs = Record<string, number>;

/** A point in time. A number is a Unix time in seconds, and text is as in the HTTP API. */
export type Moment = Date | number | string;

export interface KeyOptions {
  /** The key has no identity, for example because it is an address. The policy may have separate limits for it. */
  anonymous?: boolean;
}

/** A further policy and key that a request must fit. */
export interface Budget {
  policy: string;
  key: string;
}

export interface BudgetOptions extends KeyOptions {
  /** Up to seven further budgets: all are charged, or none. All keys need the same `{tag}`. */
  also?: readonly Budget[];
  /** The request may use the headroom of its limits. */
  priority?: boolean;
}

export interface CostOptions extends BudgetOptions {
  /** Tokens; 1 by default. */
  cost?: number;
  costs?: Costs;
}

export interface ChargeOptions extends CostOptions {
  /**
   * Calls with the same id are charged once. By default, each call gets a new one. That still lets a lease or a soft
   * bucket decide a take, and a retry of such a take is charged again. With `false`, the client doesn't retry an
   * attempt whose outcome is unknown.
   */
  requestId?: string | false;
}

export interface OverdrawOptions extends ChargeOptions {
  /** Charge the take even if it is denied, for work that is already done. Not in an atomic batch. */
  overdraw?: boolean;
}

export interface WaitOptions {
  /** Wait up to this long, at most a day. The wait doesn't count toward the client's `timeoutMs`. */
  maxWaitMs?: number;
  /** The call throws the signal's reason at once, and gives back a turn, a permit or a take with a receipt. */
  signal?: AbortSignal;
}

export interface TakeOptions extends OverdrawOptions, WaitOptions {
  /** Ask for the `RateLimit` headers in {@link Decision.headers}. */
  headers?: boolean;
}

export interface RefundOptions extends ChargeOptions {
  /** {@link Decision.receipt}. The refund then undoes only that take, and all of it unless you set a cost. */
  receipt?: string;
  /** Give up after this time, if that is before the client's `timeoutMs`; for example, when a window ends. */
  withinMs?: number;
}

/** Names a key's bucket. `key` comes last, because it may contain anything. */
export function bucketName({ policy, key }: Budget, anonymous: boolean = false): string {
  return `${policy}${anonymous ? ":anonymous" : ""} ${key}`;
}

/** No valid request is longer. */
export const MAX_REQUEST_BYTES = 16_384;
const MAX_ALSO = 7;
const DAY_MS = 86_400_000;

const idPrefix = randomBytes(12).toString("base64url");
let idCount = 0;
const newId = () => idPrefix + (idCount++).toString(36);

const DISPOSABLE = "disposable:";

export const newDisposableId = (): string => DISPOSABLE + newId();

export function isDisposable({ requestId = DISPOSABLE }: ChargeOptions): boolean {
  return requestId !== false && requestId.startsWith(DISPOSABLE);
}

/** Like {@link encode}, for a take. The prefix of its default id lets a lease or a soft bucket decide it. */
export function encodeTake(policy: string, key: string, options: OverdrawOptions): string {
  const { cost, costs, anonymous, also, priority, overdraw, requestId = newDisposableId() } = options;
  check(cost !== 0, "cost must be at least 1, not 0; to take nothing, use peek");
  check(overdraw === undefined || typeof overdraw === "boolean", "overdraw must be true or false");
  return withField(encode(policy, key, { cost, costs, anonymous, also, priority, requestId }), "overdraw", overdraw);
}

/**
 * Returns a request as JSON. Nodes check the values, but JSON of the wrong shape or size would fail a whole batch, so
 * it is refused here.
 */
export function encode(policy: string, key: string, options: ChargeOptions, ttlMs?: number): string {
  const { cost, costs, anonymous, also, priority, requestId = newId() } = options;
  checkPolicy(policy);
  checkKey(key);
  check(requestId === false || isText(requestId), "requestId must be a string of 1 to 64 bytes, or false");
  if (cost !== undefined) checkCount("cost", cost, 1);
  check(costs === undefined || isCosts(costs), "costs must map the names of limits to whole numbers");
  check(anonymous === undefined || typeof anonymous === "boolean", "anonymous must be true or false");
  check(priority === undefined || typeof priority === "boolean", "priority must be true or false");
  check(ttlMs === undefined || isCount(ttlMs, 1), "ttlMs must be a whole number from 1 to 86400000");
  const ttl = ttlMs && `${ttlMs}ms`;
  const body = { policy, key, cost, costs, anonymous, also: budgetsOf(also), request_id: requestId || undefined, ttl };
  const json = withField(JSON.stringify(body), "priority", priority);
  check(Buffer.byteLength(json) <= MAX_REQUEST_BYTES, "the request is too long; check its key and costs");
  return json;
}

/** Keeps only the policies and keys, so that `also` may come from the `budgets` of a result. */
function budgetsOf(also?: readonly Budget[]): Budget[] | undefined {
  if (also === undefined) return undefined;
  check(Array.isArray(also) && also.length <= MAX_ALSO, `also must be a list of up to ${MAX_ALSO} budgets`);
  const budgets = Array.from(also, (each, i) => {
    check(isText(each?.policy) && isText(each.key), `also[${i}] needs a policy and a key, each of 1 to 512 bytes`);
    return { policy: each.policy, key: each.key };
  });
  return budgets.length > 0 ? budgets : undefined;
}

/** Adds a field to the result of {@link encode}, unless it has no value: older nodes reject fields that they lack. */
export function withField(json: string, name: string, value: string | number | boolean | undefined): string {
  return value ? `${json.slice(0, -1)},"${name}":${JSON.stringify(value)}}` : json;
}

export const NO_KEY = "";

/** Returns the key in a request's body, or {@link NO_KEY}. */
export function keyIn(json: string): string {
  return (JSON.parse(json || "{}") as Partial<Budget>).key ?? NO_KEY;
}

/** Returns the body that commits a reservation. */
export function encodeCommit(cost: number | Costs): string {
  if (typeof cost !== "object") checkCount("the real cost", cost, 0);
  else check(isCosts(cost), "the real cost must be a whole number from 0 to 2^53-1, or one per limit");
  return JSON.stringify(typeof cost === "number" ? { cost } : { costs: cost });
}

/** Refuses a call before it is sent, unless `ok`. */
export function check(ok: boolean, message: string): void {
  if (!ok) throw new NotAppliedError("invalid-request", message);
}

/** The error shows the type, because the text "5000" looks like a whole number. */
export function checkCount(name: string, value: unknown, min: number): void {
  if (isCount(value, min)) return;
  check(false, `${name} must be a whole number from ${min} to 2^53-1, not ${inspect(value, { maxStringLength: 40 })}`);
}

/** Returns a wait or a pause in whole milliseconds. */
export function toMillis(name: string, value: unknown, min: number): number {
  const ms = typeof value === "number" && value >= 0 ? Math.ceil(value) : NaN;
  if (ms >= min && ms <= DAY_MS) return ms;
  const message = `${name} must be a number from ${min} to ${DAY_MS}, not ${inspect(value, { maxStringLength: 40 })}`;
  throw new NotAppliedError("invalid-request", message);
}

export function checkPolicy(policy: string): void {
  check(isText(policy), "the policy's name must be a non-empty string of valid Unicode, up to 512 bytes");
}

export function checkKey(key: string): void {
  check(isText(key), "the key must be a non-empty string of valid Unicode, up to 512 bytes");
}

// In seconds. Less is probably a duration, and more is milliseconds.
const [MIN_UNIX, MAX_UNIX] = [1e9, 1e11];

/** Returns a point in time as text. The node checks what is text already. */
export function encodeMoment(name: string, value: Moment): string {
  if (typeof value === "string") return value;
  const seconds = typeof value === "number" ? value : value?.getTime?.() / 1000;
  const advice = "a valid Date, such as new Date(unixSeconds * 1000), or a Unix time in seconds";
  const valid = seconds >= MIN_UNIX && (typeof value !== "number" || seconds < MAX_UNIX);
  check(valid, `${name} must be ${advice}, not ${String(value)}`);
  return new Date(Math.round(seconds * 1000)).toISOString();
}

export function isText(value: unknown): boolean {
  return typeof value === "string" && value.length >= 1 && value.length <= 512 && value.isWellFormed();
}

export function isCount(value: unknown, min: number): boolean {
  return Number.isSafeInteger(value) && (value as number) >= min;
}

function isCosts(value: unknown): boolean {
  const entries = typeof value === "object" && value !== null && !Array.isArray(value) ? Object.entries(value) : [];
  return entries.length > 0 && entries.every(([name, cost]) => isText(name) && isCount(cost, 0));
}
