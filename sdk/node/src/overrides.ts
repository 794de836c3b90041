import { check, checkPolicy, isCount, isText } from "./request.js";

/** A limit as a policy document has it, such as `{ rate: 100, per: "1m" }`. */
export interface Limit {
  name?: string;
  algorithm?: "token_bucket" | "fixed_window" | "sliding_window" | "concurrency";
  rate?: number;
  per?: string;
  burst?: number;
  max?: number;
  unit?: string;
  /** Such as `"80%"` or `"80%,100%"`. */
  warn_at?: string;
  headroom?: string;
  credits?: boolean;
  /** The limit denies nothing. An override doesn't inherit this. */
  overage?: boolean;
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
  /** Instead of `limits`: one of the policy's plans. */
  plan?: string;
  /** With `plan`: the day on which the key's month starts. Pass it again with each change of plan. */
  startsOn?: number;
  /** Instead of `limits`: allow or deny all takes. */
  action?: "allow" | "deny";
  /** Remove the override after this time; never by default. */
  ttlMs?: number;
  reason?: string;
}

export type PlanOptions = Pick<OverrideOptions, "startsOn" | "reason">;

/** An override as the cluster has stored it. */
export interface Override extends Omit<OverrideOptions, "ttlMs"> {
  /** Missing if it never expires. */
  expiresInMs?: number;
  author?: string;
  at?: Date;
  /** The policy's revision after the last change of this override. */
  revision: number;
  /** The plan that the key returns to after this temporary override. */
  next?: Override;
  /** `rlstore policy apply` has assigned the plan. */
  fromFile?: boolean;
}

export interface WireOverride extends Omit<Override, "startsOn" | "expiresInMs" | "at" | "next" | "fromFile"> {
  then?: WireOverride;
  from_file?: boolean;
  starts_on?: number;
  expires_in_ms?: number;
  at?: string;
}

/** Returns the path of a policy's overrides, after it has checked the id of one. */
export function overridesPath(policy: string, { key, network }: OverrideId): string {
  checkPolicy(policy);
  check((key === undefined) !== (network === undefined), "an override needs either a key or a network");
  check(isText(key ?? network), "the key or network must be a non-empty string of valid Unicode, up to 512 bytes");
  return `/v1/policies/${encodeURIComponent(policy)}/overrides`;
}

export function encodeOverride(options: OverrideOptions): string {
  const { key, network, limits, plan, startsOn, action, ttlMs, reason } = options;
  check(ttlMs === undefined || isCount(ttlMs, 1000), "ttlMs must be a whole number, at least 1000");
  const body = { key, network, limits, plan, starts_on: startsOn, action, reason, ttl: ttlMs && `${ttlMs}ms` };
  // JSON would turn NaN into null, and a limit would get its default instead.
  return JSON.stringify(body, (name, value) => {
    const valid = typeof value !== "bigint" && (typeof value !== "number" || Number.isSafeInteger(value));
    check(valid, `${name} must be a whole number up to 2^53-1`);
    return value as unknown;
  });
}

export function toOverride(wire: WireOverride): Override {
  const { key, starts_on: startsOn, expires_in_ms: expiresInMs, at, then, from_file: fromFile, ...rest } = wire;
  const override: Override = rest;
  if (key) override.key = key;
  if (startsOn) override.startsOn = startsOn;
  if (expiresInMs) override.expiresInMs = expiresInMs;
  if (at) override.at = new Date(at);
  if (then) override.next = toOverride(then); // a field named `then` would look like a promise
  if (fromFile) override.fromFile = true;
  return override;
}
