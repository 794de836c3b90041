import { NotAppliedError } from "../errors.js";
import { check, checkCount, checkKey, checkPolicy, encodeMoment, isText, type Moment } from "./request.js";

/** A limit as a policy document has it, such as `{ rate: 100, per: "1m" }`. */
export interface Limit {
  name?: string;
  algorithm?: "token_bucket" | "fixed_window" | "first_use_window" | "sliding_window" | "concurrency";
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
  /** They replace all limits of the policy, unless `merge` is set. */
  limits?: readonly Limit[];
  /** Change only the named fields of the named limits. Without `ttlMs` or `until`, the key leaves its plan. */
  merge?: boolean;
  /** Instead of `limits`: one of the policy's plans. */
  plan?: string;
  /** With `plan`: the day on which the key's month starts. By default, the key keeps its day. */
  startsOn?: number | string;
  /** Instead of `limits`: allow or deny all takes. A ban denies them too, and stays above all other overrides. */
  action?: "allow" | "deny" | "ban";
  /** Remove the override after this time; never by default. */
  ttlMs?: number;
  /** Instead of `ttlMs`: a time, or `"renewal"` for the end of the key's current window of its billed limit. */
  until?: Moment;
  /** With `plan`, and `ttlMs` or `until`: the plan that follows. By default, it is the key's plan so far. */
  then?: string;
  reason?: string;
}

export type PlanOptions = Pick<OverrideOptions, "startsOn" | "ttlMs" | "until" | "then" | "reason">;
export type BanOptions = Pick<OverrideOptions, "ttlMs" | "until" | "reason">;

/** An override as the cluster has stored it. */
export interface Override extends Omit<OverrideOptions, "ttlMs" | "then" | "merge"> {
  startsOn?: number;
  /** Missing if it never expires. */
  expiresInMs?: number;
  until?: Date;
  author?: string;
  at?: Date;
  /** The policy's revision after the last change of this override. */
  revision: number;
  /** What the key returns to after this temporary override. */
  next?: Override;
  /** `rlstore policy apply` has set the plan or the ban. */
  fromFile?: boolean;
  /** Only in the result of a write: what it has ended for good, such as a trial, a deny or the key's own limits. */
  replaced?: Override[];
  /** Only in the result of a write: the billed limits that the key has lost, or whose overage it has lost. */
  dropped?: string[];
}

type Converted = "startsOn" | "expiresInMs" | "until" | "at" | "next" | "fromFile" | "replaced";

export interface WireOverride extends Omit<Override, Converted> {
  then?: WireOverride;
  replaced?: WireOverride[];
  from_file?: boolean;
  starts_on?: number;
  expires_in_ms?: number;
  until?: string;
  at?: string;
}

/** Returns the path of a policy's overrides, after it has checked the id of one. */
export function overridesPath(policy: string, { key, network }: OverrideId): string {
  checkPolicy(policy);
  check((key === undefined) !== (network === undefined), "an override needs either a key or a network");
  check(isText(key ?? network), "the key or network must be a non-empty string of valid Unicode, up to 512 bytes");
  return `/v1/policies/${encodeURIComponent(policy)}/overrides`;
}

/** Keeps a customer who chooses a name such as `a*` from changing the plans or bans of others. */
export function checkOneKey(key: string, instead = "setOverride"): void {
  checkKey(key);
  check(!key.endsWith("*"), `a key that ends with * would match other keys, too; use ${instead}`);
}

export interface WireCluster {
  format?: { active: number };
}

/** An older node would store an override without its `then`, and report success. */
export function checkThenWorks({ format }: WireCluster): void {
  const active = format?.active ?? 1;
  if (active >= 5) return;
  const advice = "upgrade all nodes, then run 'rlstore cluster finalize-upgrade'";
  throw new NotAppliedError("invalid-policy", `then needs format 5, but the cluster uses format ${active}; ${advice}`);
}

function billingDay(given?: number | string): number | undefined {
  if (given === undefined) return undefined;
  const day = /^\d{1,2}$/.test(String(given).trim()) ? Number(given) : NaN;
  check(day >= 1 && day <= 31, `startsOn must be a day of the month from 1 to 31, not ${String(given)}`);
  return day;
}

export function encodeOverride(options: OverrideOptions): string {
  const { key, network, limits, plan, startsOn, action, ttlMs, reason } = options;
  if (ttlMs !== undefined) checkCount("ttlMs", ttlMs, 1000);
  check(options.then === undefined || isText(options.then), "then must be the name of a plan");
  const [ttl, then] = [ttlMs && `${ttlMs}ms`, options.then && { plan: options.then }];
  const until = options.until === undefined ? undefined : encodeMoment("until", options.until);
  const merge = options.merge === false ? undefined : options.merge; // an older node rejects the field
  const body = { key, network, limits, merge, plan, starts_on: billingDay(startsOn), action, reason, ttl, until, then };
  // JSON would turn NaN into null, and a limit would get its default instead.
  return JSON.stringify(body, (name, value) => {
    const valid = typeof value !== "bigint" && (typeof value !== "number" || Number.isSafeInteger(value));
    check(valid, `${name} must be a whole number up to 2^53-1`);
    return value as unknown;
  });
}

export function toOverride(wire: WireOverride): Override {
  const { key, starts_on: startsOn, expires_in_ms: expiresInMs, from_file: fromFile, ...others } = wire;
  const { at, until, then, replaced, ...rest } = others;
  const override: Override = rest;
  if (key) override.key = key;
  if (startsOn) override.startsOn = startsOn;
  if (expiresInMs) override.expiresInMs = expiresInMs;
  if (until) override.until = new Date(until);
  if (at) override.at = new Date(at);
  if (then) override.next = toOverride(then); // a field named `then` would look like a promise
  if (fromFile) override.fromFile = true;
  if (replaced) override.replaced = replaced.map(toOverride);
  return override;
}

export interface WireExplanation {
  override: WireOverride | null;
  limits_from?: WireOverride;
  wider?: WireOverride[];
}

/** Returns the first layer that has a plan. Beneath a temporary action, it may belong to a pattern or a network. */
export function toPlan(explanation: WireExplanation): Override | undefined {
  const wider = [...(explanation.wider ?? [])];
  let layer = explanation.limits_from ?? explanation.override ?? undefined;
  while (layer && !layer.plan) layer = layer.then ?? (layer.expires_in_ms ? wider.shift() : undefined);
  return layer && toOverride(layer);
}
