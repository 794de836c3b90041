import { check, checkCount, checkKey, checkPolicy, encodeMoment, isText, type Moment } from "./request.js";

export interface CreditOptions {
  /**
   * Identifies the grant, for example by a payment id. Each id is applied once per key, so the call is safe to repeat.
   */
  id: string;
  amount: number;
  /** When the credits expire. By default, they never do. */
  expiresAt?: Moment | null;
  reason?: string;
}

/** One addition to a key's credits. `amount` is the sum of `remaining`, `spent`, `expired` and `voided`. */
export interface Grant {
  key: string;
  id: string;
  amount: number;
  remaining: number;
  /** The credits spent, including those held by open reservations. */
  spent: number;
  expired: number;
  voided: number;
  expiresAt: Date | null;
  reason: string;
}

/** A grant after it was added or voided. */
export interface CreditChange extends Grant {
  /** The key's balance across all of its grants. */
  balance: number;
  /** Whether an earlier call, or an earlier attempt of this call, had already made this change. */
  duplicate: boolean;
}

/** The credits of one key, or the totals over all keys. */
export interface CreditList {
  balance: number;
  /** Tokens that were served beyond the allowance and the credits. */
  debt: number;
  /** The grants, sorted by key and then oldest first. */
  grants: Grant[];
}

type WireGrant = Omit<Grant, "expiresAt"> & { expires_at: string | null };
export type WireCreditChange = WireGrant & { balance: number; duplicate: boolean };
export type WireCreditList = { balance: number; debt?: number; grants: WireGrant[] };

/** Returns the fields that name a grant. */
export function grantName(policy: string, key: string, id: string): object {
  checkPolicy(policy);
  checkKey(key);
  check(isText(id), "id must be a string of 1 to 255 bytes, such as the id of the payment");
  return { policy, key, id };
}

export function encodeCredit(policy: string, key: string, { id, amount, expiresAt, reason }: CreditOptions): string {
  checkCount("amount", amount, 1);
  const expiry = expiresAt === undefined || expiresAt === null ? undefined : encodeMoment("expiresAt", expiresAt);
  check(reason === undefined || typeof reason === "string", "reason must be a string");
  return JSON.stringify({ ...grantName(policy, key, id), amount, expires_at: expiry, reason });
}

export function creditsPath(policy: string, key?: string): string {
  checkPolicy(policy);
  return `/v1/credits?${new URLSearchParams(key === undefined ? { policy } : { policy, key }).toString()}`;
}

function toGrant({ expires_at: expiry, ...rest }: WireGrant): Grant {
  return { ...rest, expiresAt: expiry ? new Date(expiry) : null };
}

export function toCreditChange({ balance, duplicate, ...grant }: WireCreditChange): CreditChange {
  return { ...toGrant(grant), balance, duplicate };
}

export function toCreditList({ balance, debt = 0, grants }: WireCreditList): CreditList {
  return { balance, debt, grants: grants.map(toGrant) };
}
