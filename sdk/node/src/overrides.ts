import { check, isCount, isText } from "./request.js";

/** A limit as a policy document has it, such as `{ rate: 100, per: "1m" }`. */
export interface Limit {
  name?: string;
  algorithm?: "token_bucket" | "fixed_window" | "sliding_window" | "concurrency";
  rate?: number;
  per?: string;
  burst?: number;
  max?: number;
  unit?: string;
  warn_at?: string;
  enforcement?: string;
  keep?: number;
  starts_on?: number;
}

/** Names an override. Set one of the two. */
export interface OverrideId {
  /** A key, or a pattern such as `vip:*`. */
  key?: string;
  /** Such as `10.0.0.0/8`. */
  network?: string;
}

export interface OverrideOptions extends OverrideId {
  /** They replace all limits of the policy. */
  limits?: readonly Limit[];
  /** Instead of `limits`: allow or deny all takes. */
  action?: "allow" | "deny";
  /** Remove the override after this time; never by default. */
  ttlMs?: number;
  reason?: string;
}

/** An override as the cluster has stored it. */
export interface Override extends Omit<OverrideOptions, "ttlMs"> {
  /** Missing if it never expires. */
  expiresInMs?: number;
  author?: string;
  at?: Date;
  /** The policy's revision after the last change of this override. */
  revision: number;
}

export interface WireOverride extends Omit<Override, "expiresInMs" | "at"> {
  expires_in_ms?: number;
  at?: string;
}

/** Returns the path of a policy's overrides, after it has checked the id of one. */
export function overridesPath(policy: string, { key, network }: OverrideId): string {
  check(isText(policy), "the policy's name must be a non-empty string of valid Unicode, up to 512 bytes");
  check((key === undefined) !== (network === undefined), "an override needs either a key or a network");
  check(isText(key ?? network), "the key or network must be a non-empty string of valid Unicode, up to 512 bytes");
  return `/v1/policies/${encodeURIComponent(policy)}/overrides`;
}

export function encodeOverride({ key, network, limits, action, ttlMs, reason }: OverrideOptions): string {
  check(ttlMs === undefined || isCount(ttlMs, 1000), "ttlMs must be a whole number, at least 1000");
  // JSON would turn NaN into null, and a limit would get its default instead.
  return JSON.stringify({ key, network, limits, action, reason, ttl: ttlMs && `${ttlMs}ms` }, (name, value) => {
    const valid = typeof value !== "bigint" && (typeof value !== "number" || Number.isSafeInteger(value));
    check(valid, `${name} must be a whole number up to 2^53-1`);
    return value as unknown;
  });
}

export function toOverride({ key, expires_in_ms: expiresInMs, at, ...rest }: WireOverride): Override {
  const override: Override = rest;
  if (key) override.key = key;
  if (expiresInMs) override.expiresInMs = expiresInMs;
  if (at) override.at = new Date(at);
  return override;
}
