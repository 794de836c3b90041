import { encodeMoment, type Moment } from "./request.js";

/** Selects the rows of `Client.usage`. */
export interface UsageOptions {
  limitName?: string;
  /** Only keys that begin with this. */
  prefix?: string;
  /** Only this key. */
  key?: string;
  /** Only keys that contain this, in upper or lower case. */
  search?: string;
  /** Only rows that have used more than this share of their limit, such as `"80%"`. */
  above?: string;
  /** `"current"` (default), `"previous"`, `"all"`, or a date or time inside the window. */
  window?: Moment;
  /**
   * Instead of `window`: only finished rows whose end is after this. A job that passes the `endedBy` of its last
   * list gets each row once.
   */
  endedAfter?: Moment;
  /** Instead of `window`: only finished rows whose end is not after this; now by default. */
  endedBy?: Moment;
  /** How many rows; 1000 by default. */
  limit?: number;
}

/** What one key has used of one limit in one window. */
export interface Usage {
  key: string;
  limitName: string;
  /** It may exceed `limit`. */
  used: number;
  /** Leased tokens that nobody has reported, such as those of a killed process. They are not in `used`. */
  unconfirmed: number;
  /**
   * The part of `used` that the limit has covered. With `keep` or credits, it adds up to `used` with `fromCredits`,
   * `owed` and `overage`. Each of the four is missing if it is 0.
   */
  included?: number;
  /** The part of `used` that credits have paid for. */
  fromCredits?: number;
  /** The part of `used` that is a debt. Later credits or allowances will pay it. */
  owed?: number;
  /** The part of `used` that nothing has covered, and that rlstore won't collect. Bill this. */
  overage?: number;
  limit: number;
  /** Only a `fixed_window` limit has a window. */
  windowStart: Date | null;
  windowEnd: Date | null;
  /** The row has the tokens of keys that had no bucket of their own. */
  overflow: boolean;
}

export interface UsageList {
  usage: Usage[];
  /** How many rows match, including those beyond `limit`. */
  total: number;
  /** With `endedAfter` or `endedBy`: up to when the rows have ended. */
  endedBy?: Date;
  /** Why rows may be missing or too low: a shard was left out of a key's listing, or they are no longer kept. */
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

export function usagePath(policy: string, options: UsageOptions): string {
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
