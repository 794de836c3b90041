import { randomBytes } from "node:crypto";
import { inspect } from "node:util";
import { NotAppliedError } from "../errors.js";

/** A cost for each limit of a policy, such as `{ tokens: 1200, requests: 1 }`. */
export type Costs = Record<string, number>;

/** A point in time: a `Date`, a Unix time in seconds, or a string in a format that the HTTP API accepts. */
export type Moment = Date | number | string;

export interface KeyOptions {
  /** Marks a key that doesn't identify a user, such as an IP address. A policy can limit such keys separately. */
  anonymous?: boolean;
}

/** An additional policy and key to check and charge. */
export interface Budget {
  policy: string;
  key: string;
}

export interface BudgetOptions extends KeyOptions {
  /** Up to seven additional budgets. Either all are charged or none is. All keys must have the same `{tag}`. */
  also?: readonly Budget[];
  /** Allows the request to use the headroom that its limits reserve for priority traffic. */
  priority?: boolean;
}

export interface CostOptions extends BudgetOptions {
  /** The number of tokens. The default is 1. */
  cost?: number;
  costs?: Costs;
}

export interface ChargeOptions extends CostOptions {
  /**
   * An idempotency key: calls with the same id are charged once. By default, each call gets a new id. A take with a
   * default id can still be served from memory by a lease or a soft bucket, and a retry of such a take is charged
   * again. With `false`, the client doesn't retry an attempt whose outcome is unknown.
   */
  requestId?: string | false;
}

export interface OverdrawOptions extends ChargeOptions {
  /** Charge the take even if it is denied. Use it for work that is already done. Not allowed in an atomic batch. */
  overdraw?: boolean;
}

export interface WaitOptions {
  /** How long to wait instead of being denied, up to a day. This doesn't count toward the client's `timeoutMs`. */
  maxWaitMs?: number;
  /**
   * Cancels the call, which immediately throws the signal's reason. A turn, a permit or a take with a receipt that the
   * call has already obtained is rolled back.
   */
  signal?: AbortSignal;
}

export interface TakeOptions extends OverdrawOptions, WaitOptions {
  /** Include the `RateLimit` headers in {@link Decision.headers}. */
  headers?: boolean;
}

export interface RefundOptions extends ChargeOptions {
  /** The take's {@link Decision.receipt}. The refund then undoes only that take, in full unless you set a cost. */
  receipt?: string;
  /** A shorter time limit than the client's `timeoutMs`, for example the time until the window ends. */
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
 * it is rejected here.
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
  return checkSize(withField(JSON.stringify(body), "priority", priority));
}

/** Like {@link encode}, for a refund. */
export function encodeRefund(policy: string, key: string, options: RefundOptions): string {
  const { receipt } = options;
  const isReceipt = typeof receipt === "string" && receipt !== "" && receipt.isWellFormed();
  check(receipt === undefined || isReceipt, "receipt must be non-empty text");
  return checkSize(withField(encode(policy, key, options), "receipt", receipt));
}

function checkSize(json: string): string {
  check(Buffer.byteLength(json) <= MAX_REQUEST_BYTES, "the request is too long; check its key, costs and receipt");
  return json;
}

/** Keeps only the policies and keys, so that `also` may come from the `budgets` of a result. */
function budgetsOf(also?: readonly Budget[]): Budget[] | undefined {
  if (also === undefined) return undefined;
  check(Array.isArray(also) && also.length <= MAX_ALSO, `also must be a list of up to ${MAX_ALSO} budgets`);
  const budgets = Array.from(also, (each, i) => {
    check(isText(each?.policy) && isText(each.key), `also[${i}] needs a policy and a key, each of 1 to 512 bytes`);
    const ignored = ["cost", "costs", "anonymous"].find((name) => Reflect.get(each, name) !== undefined);
    check(!ignored, `also[${i}] can't have its own ${ignored}; set it in the call's options, or use an atomic batch`);
    return { policy: each.policy, key: each.key };
  });
  return budgets.length > 0 ? budgets : undefined;
}

/** Adds a field to the result of {@link encode}, unless it has no value. */
export function withField(json: string, name: string, value: string | number | boolean | undefined): string {
  return value ? `${json.slice(0, -1)},"${name}":${JSON.stringify(value)}}` : json;
}

/** Returns the key in a request's body, or "" if it has none. */
export function keyIn(json: string): string {
  return (JSON.parse(json || "{}") as Partial<Budget>).key ?? "";
}

/** Returns the body that commits a reservation. */
export function encodeCommit(cost: number | Costs): string {
  if (typeof cost !== "object") checkCount("the real cost", cost, 0);
  else check(isCosts(cost), "the real cost must be a whole number from 0 to 2^53-1, or one per limit");
  return checkSize(JSON.stringify(typeof cost === "number" ? { cost } : { costs: cost }));
}

/** Rejects a call before it is sent, unless `ok`. */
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
