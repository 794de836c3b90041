// Implements a policy's `remember_denials` (cached denials). The Go client's
// internal/pipeline/localdecide/denials.go explains the rule.
import { afterThisIteration, performance } from "../timers.js";
import { type Decision, toDecision, type WireDecision, wireOf } from "../types/decision.js";
import { isDisposable, type TakeOptions } from "../types/request.js";

const DENIALS_TO_REMEMBER = 5;
const MAX_KEYS = 16_384;
const MAX_TAKES_OF_KEY = 4;
const SWEEP_EVERY_MS = 250;
const REPORT_WITHIN_MS = 30_000;

/** Its times are those of `performance.now()`. */
interface DeniedTake {
  wire: WireDecision;
  received: number;
  until: number;
  overAt: number; // another denial then begins the count anew
  times: number[]; // of the denials, until there are enough
}

interface DeniedKey {
  takes: Map<string, DeniedTake>; // by anonymity and cost
  forgottenAt: number; // answers to earlier requests are outdated
  unreported: number;
  repeatedAt: number;
}

/** Reports whether only a shortage of tokens can deny a take, and whether its denial changes nothing. */
function isPlain(options: TakeOptions): boolean {
  const { also, costs, priority, maxWaitMs, overdraw, requestId } = options;
  const hasOwnId = typeof requestId === "string" && !isDisposable(options);
  return !also?.length && !costs && !priority && !maxWaitMs && !overdraw && !hasOwnId;
}

function forgetKey(entry: DeniedKey): void {
  entry.takes.clear();
  entry.forgottenAt = performance.now();
}

const nameOf = ({ anonymous, cost = 1 }: TakeOptions): string => `${anonymous === true} ${cost}`;

/** Caches denials that the cluster returns repeatedly, so that a flood doesn't have to reach it. */
export class Denials {
  readonly #keys = new Map<string, DeniedKey>();
  #sweptAt = 0;
  #nextIteration?: Promise<void>;

  /**
   * Returns a cached denial, if there is one. It resolves in the next event loop iteration, so a loop of takes blocks
   * nothing.
   */
  repeat(policy: string, key: string, options: TakeOptions): Promise<Decision> | undefined {
    const entry = this.#find(policy, key);
    const take = entry && isPlain(options) ? entry.takes.get(nameOf(options)) : undefined;
    if (!entry || !take || take.times.length < DENIALS_TO_REMEMBER) return undefined;
    const now = performance.now();
    if (now >= take.until || (options.headers && !take.wire.headers)) return undefined;
    [entry.unreported, entry.repeatedAt] = [entry.unreported + 1, now];
    this.#nextIteration ??= new Promise((resolve) =>
      afterThisIteration(() => resolve((this.#nextIteration = undefined))),
    );
    return this.#nextIteration.then(() => toDecision(countDown(take.wire, Math.floor(now - take.received))));
  }

  /** Returns how often it has repeated a denial of a key since the last call. */
  report(policy: string, key: string): number {
    const entry = this.#find(policy, key);
    if (!entry?.unreported) return 0;
    const unreported = performance.now() - entry.repeatedAt > REPORT_WITHIN_MS ? 0 : entry.unreported;
    entry.unreported = 0;
    return unreported;
  }

  learn(policy: string, key: string, options: TakeOptions, decision: Decision, sent: number): void {
    const wire = decision.allowed ? undefined : wireOf(decision);
    const rememberMs = wire?.remember_denial_ms;
    if (!rememberMs || wire.duplicate || ["open", "local"].includes(wire.source) || !isPlain(options)) return;
    const [name, received] = [nameOf(options), performance.now()];
    const entry = this.#find(policy, key) ?? this.#add(policy, key, received);
    if (!entry || sent < entry.forgottenAt) return;
    for (const [other, take] of entry.takes) if (received > take.overAt) entry.takes.delete(other);
    if (entry.takes.size >= MAX_TAKES_OF_KEY && !entry.takes.has(name)) return;
    let times = entry.takes.get(name)?.times ?? [];
    if (times.length < DENIALS_TO_REMEMBER) times = [...times.filter((at) => received - at <= rememberMs), received];
    const until = sent + Math.min(wire.retry_after_ms - 1, rememberMs); // the cluster rounds the wait up
    const kept = { ...wire, headers: options.headers ? { ...wire.headers } : undefined }; // its caller may change them
    entry.takes.set(name, { wire: kept, received, until, overAt: Math.max(received, until) + rememberMs, times });
  }

  /** Drops the denials of a key, because it gets tokens back. */
  forget(policy: string, key: string): void {
    const entry = this.#find(policy, key);
    if (entry) forgetKey(entry);
  }

  /** Drops all denials, because an override has changed. */
  forgetAll(): void {
    this.#keys.forEach(forgetKey);
  }

  #find(policy: string, key: string): DeniedKey | undefined {
    return this.#keys.size > 0 ? this.#keys.get(`${policy} ${key}`) : undefined;
  }

  /** A sweep also drops the keys with a single denial, so that a flood of keys keeps no frequent one out. */
  #add(policy: string, key: string, now: number): DeniedKey | undefined {
    if (this.#keys.size >= MAX_KEYS && now - this.#sweptAt >= SWEEP_EVERY_MS) {
      this.#sweptAt = now;
      const isKept = (take: DeniedTake) => take.times.length > 1 && now <= take.overAt;
      for (const [name, { takes }] of this.#keys) if (!takes.values().some(isKept)) this.#keys.delete(name);
    }
    if (this.#keys.size >= MAX_KEYS) return undefined;
    const entry = { takes: new Map<string, DeniedTake>(), forgottenAt: 0, unreported: 0, repeatedAt: 0 };
    this.#keys.set(`${policy} ${key}`, entry);
    return entry;
  }
}

/** Returns a denial as it would look some time later. */
function countDown(wire: WireDecision, ageMs: number): WireDecision {
  const later = <T extends { retry_after_ms: number; reset_after_ms: number }>(limit: T): T => ({
    ...limit,
    retry_after_ms: Math.max(limit.retry_after_ms - ageMs, 0),
    reset_after_ms: Math.max(limit.reset_after_ms - ageMs, 0),
  });
  const copy = later(wire);
  [copy.source, copy.limits] = ["remembered", wire.limits?.map(later)];
  if (!wire.headers) return copy;
  const seconds = Math.ceil(wire.retry_after_ms / 1000) - Math.ceil(copy.retry_after_ms / 1000);
  copy.headers = { ...wire.headers };
  if (seconds === 0) return copy;
  const less = (text: string | number) => Math.max(Number(text) - seconds, 0);
  for (const [name, value] of Object.entries(wire.headers)) {
    const isWait = /^(retry-after|x-ratelimit-reset)$/i.test(name) && Number(value) !== wire.tightest?.reset_at;
    if (isWait) copy.headers[name] = String(less(value));
    if (/^ratelimit$/i.test(name)) copy.headers[name] = value.replace(/(?<=;[tw]=)\d+/g, (t) => String(less(t)));
  }
  if (wire.tightest) copy.tightest = { ...wire.tightest, reset_seconds: less(wire.tightest.reset_seconds) };
  return copy;
}
