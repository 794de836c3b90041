import { setTimeout as sleep } from "node:timers/promises";
import { type Attempt, type ConnectionOptions, Endpoint } from "./endpoint.js";
import { isOutage, NotAppliedError, OutcomeUnknownError, RlstoreError } from "./errors.js";

const ATTEMPT_MS = 1000; // then the node may be frozen, and another one gets a chance
export const MIN_ATTEMPT_MS = 100; // a shorter retry would likely turn "not applied" into "unknown"
const MAX_PAUSE_MS = 250; // between attempts; short, so that calls go on soon after an election
const AVOID_MS = 10_000;

/** Returns how long the next attempt of a call may take. Deadlines are times of `performance.now()`. */
export function attemptMs(deadline: number, now = performance.now()): number {
  return Math.min(Math.max(Math.ceil(deadline - now), 1), ATTEMPT_MS);
}

/** What it means to send a call twice: it has no effect at all, has its effect once, or may have it twice. */
export type Repeat = "read-only" | "idempotent" | "unsafe";

/** Chooses endpoints, and retries. It starts with a random endpoint, to spread clients, and stays while that works. */
export class Cluster {
  readonly #endpoints: Endpoint[];
  readonly #timeoutMs: number;
  #current: Endpoint;

  constructor(urls: readonly string[], timeoutMs: number, options: ConnectionOptions) {
    this.#endpoints = urls.map((url) => new Endpoint(url, options));
    this.#current = this.#endpoints[Math.floor(Math.random() * urls.length)]!;
    this.#timeoutMs = timeoutMs;
  }

  /** Sends a request, with retries. */
  call<T>(path: string, body: string, repeat: Repeat, withinMs?: number): Promise<T> {
    return this.retry(repeat, (deadline) => this.post<T>({ path, body, timeoutMs: attemptMs(deadline) }), withinMs);
  }

  /** Sends a request once. If that fails because of the node, the next request goes to another one. */
  async post<T>(attempt: Attempt): Promise<T> {
    const endpoint = this.#current;
    try {
      return await endpoint.post<T>(attempt);
    } catch (error) {
      if (error instanceof RlstoreError && error.retryable) {
        if (error.code === "unavailable" || error.code === "tls") endpoint.avoidUntil = performance.now() + AVOID_MS;
        if (endpoint === this.#current) this.moveOn();
      }
      throw error;
    }
  }

  /** Switches to the next endpoint that isn't avoided, or else to the one that failed longest ago. */
  moveOn(): void {
    const next = this.#endpoints.indexOf(this.#current) + 1;
    const inTurn = [...this.#endpoints.slice(next), ...this.#endpoints.slice(0, next)];
    const now = performance.now();
    this.#current = inTurn.reduce((best, each) => (best.avoidUntil > Math.max(now, each.avoidUntil) ? each : best));
  }

  /** Repeats `attempt` until it succeeds, fails for good, or the time is up. `withinMs` can shorten that time. */
  async retry<T>(repeat: Repeat, attempt: (deadline: number) => Promise<T>, withinMs = Infinity): Promise<T> {
    const deadline = performance.now() + Math.min(this.#timeoutMs, withinMs);
    let unknown = false; // once an attempt may have been applied, no later refusal can rule that out
    let overQuota: RlstoreError | undefined; // a later timeout must not hide it, or the take could fail open
    for (let failures = 1; ; failures++) {
      try {
        return await attempt(deadline);
      } catch (error) {
        if (!(error instanceof RlstoreError)) throw error;
        unknown ||= error.outcome === "unknown" && repeat !== "read-only";
        if (error.code === "too-many-requests") overQuota = error;
        const pauseMs = Math.min(5 * 2 ** failures, MAX_PAUSE_MS);
        const late = deadline - performance.now() - pauseMs < MIN_ATTEMPT_MS;
        const wrongCa = error.code === "tls" && failures >= this.#endpoints.length;
        if (!error.retryable || wrongCa || late || (unknown && repeat === "unsafe")) {
          throw withOutcome(overQuota && isOutage(error) ? overQuota : error, unknown);
        }
        await sleep(pauseMs);
      }
    }
  }

  close(): void {
    for (const endpoint of this.#endpoints) endpoint.close();
  }
}

function withOutcome(error: RlstoreError, unknown: boolean): RlstoreError {
  if (unknown === (error.outcome === "unknown")) return error;
  const options = { retryable: error.retryable, cause: error };
  return unknown
    ? new OutcomeUnknownError(error.code, `${error.message}; an earlier attempt may have been applied`, options)
    : new NotAppliedError(error.code, error.message, options);
}
