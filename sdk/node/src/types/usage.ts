import { check, encodeMoment, type Moment } from "./request.js";

/** Filters for `Client.usage`. A filter that is `undefined` or `null` is an error, so omit those you don't need. */
export interface UsageOptions {
  limitName?: string;
  /** Only keys with this prefix. */
  prefix?: string;
  /** Only this key. */
  key?: string;
  /** Only keys that contain this text, ignoring case. */
  search?: string;
  /** Only rows that have used more than this percentage of their limit, such as `"80%"`. */
  above?: string;
  /** `"current"` (default), `"previous"`, `"all"`, or a date or time inside the window. */
  window?: Moment;
  /**
   * Only rows whose window ended after this time. Use it instead of `window`. A billing job that passes the `endedBy`
   * of its previous result receives each row once. If rows would be missing, the call throws.
   */
  endedAfter?: Moment;
  /** Only rows whose window ended at or before this time, which defaults to now. Use it instead of `window`. */
  endedBy?: Moment;
  /** The maximum number of rows. The default is 1000, or 100000 with `endedAfter` or `endedBy`. */
  limit?: number;
}

/** One key's usage of one limit in one window. */
export interface Usage {
  key: string;
  limitName: string;
  /** The tokens used, which may exceed `limit`. */
  used: number;
  /** Leased tokens whose use was never reported, for example because a process was killed. Not included in `used`. */
  unconfirmed: number;
  /**
   * The part of `used` that the limit covered. With `keep` or credits, `included`, `fromCredits`, `owed` and `overage`
   * add up to `used`. Each of the four is omitted if it is 0.
   */
  included?: number;
  /** The part of `used` that was paid for with credits. */
  fromCredits?: number;
  /** The part of `used` that is debt, to be paid from later credits or allowances. */
  owed?: number;
  /** The part of `used` that nothing covered and that rlstore won't collect. Bill the customer for this. */
  overage?: number;
  limit: number;
  /** The start of the window. Only `fixed_window` limits have one. */
  windowStart: Date | null;
  windowEnd: Date | null;
  /** Whether this row counts the tokens of keys that shared the overflow bucket instead of having their own. */
  overflow: boolean;
}

export interface UsageList {
  usage: Usage[];
  /** The number of matching rows, including those beyond `limit`. */
  total: number;
  /** The cutoff time of this listing. Only set with `endedAfter` or `endedBy`. */
  endedBy?: Date;
  /** Reasons why a key's rows may be missing or too low. With `endedAfter` or `endedBy`, an outage throws instead. */
  incomplete?: string[];
}

export interface WireUsageList {
  usage: {
    key: string;
    limit_name: string;
    used: number;
    unconfirmed?: number;
    included?: number;
    from_credits?: number;
    owed?: number;
    overage?: number;
    limit: number;
    window_start: string | null;
    window_end: string | null;
    overflow?: boolean;
  }[];
  total: number;
  ended_by?: string;
  incomplete?: string[];
}

export const USAGE_ATTEMPT_MS = 60_000; // millions of keys take several seconds

const FILTERS = ["limitName", "prefix", "key", "search", "above", "window", "endedAfter", "endedBy"] as const;

export function usagePath(policy: string, options: UsageOptions): string {
  // Otherwise, a session without a customer would get the rows of all.
  for (const name of FILTERS.filter((each) => each in options)) {
    const isMissing = options[name] === undefined || options[name] === null;
    check(!isMissing, `the filter ${name} has no value; to list usage without it, omit it`);
  }
  const { limitName, prefix, key, search, above, limit } = options;
  const moment = (name: "window" | "endedAfter" | "endedBy") =>
    options[name] === undefined ? undefined : encodeMoment(name, options[name]);
  const times = { window: moment("window"), ended_after: moment("endedAfter"), ended_by: moment("endedBy") };
  const query = new URLSearchParams({ policy });
  for (const [name, value] of Object.entries({ limit_name: limitName, prefix, key, search, above, ...times, limit })) {
    if (value !== undefined) query.set(name, String(value));
  }
  return `/v1/usage?${query.toString()}`;
}

export function toUsageList(wire: WireUsageList): UsageList {
  const usage = wire.usage.map((row) => ({
    key: row.key,
    limitName: row.limit_name,
    used: row.used,
    unconfirmed: row.unconfirmed ?? 0,
    ...(row.included ? { included: row.included } : {}),
    ...(row.from_credits ? { fromCredits: row.from_credits } : {}),
    ...(row.owed ? { owed: row.owed } : {}),
    ...(row.overage ? { overage: row.overage } : {}),
    limit: row.limit,
    windowStart: row.window_start ? new Date(row.window_start) : null,
    windowEnd: row.window_end ? new Date(row.window_end) : null,
    overflow: row.overflow ?? false,
  }));
  return {
    usage,
    total: wire.total,
    ...(wire.ended_by ? { endedBy: new Date(wire.ended_by) } : {}),
    ...(wire.incomplete ? { incomplete: wire.incomplete } : {}),
  };
}
