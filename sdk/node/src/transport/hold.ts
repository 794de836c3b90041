import { OutcomeUnknownError, type RlstoreError } from "../errors.js";
import { after, afterThisIteration, type Cancel, performance } from "../timers.js";
import type { Decision } from "../types/decision.js";
import type { Budget, Costs } from "../types/request.js";
import type { Batchers } from "./batcher.js";
import type { Cleanup } from "./cleanup.js";
import { type Ending, finalError, type Retries } from "./retries.js";

export const DEFAULT_TTL_MS = 30_000;

/** A slot in a concurrency limit, which `withPermit` passes to your work. */
export interface Permit {
  readonly decision: Decision;
  /**
   * Aborts when the call's own `signal` does, or when the client can't renew in time and another caller may get the
   * permit. Pass it to your work so that the work stops in both cases.
   */
  readonly signal: AbortSignal;
}

/** The result of a commit. All numbers are 0 if the cluster holds nothing, for example with enforcement off. */
export interface Settlement {
  /** The final cost. With per-limit costs, all numbers describe the limit with the highest estimate. */
  committed: number;
  /** The tokens refunded because the estimate was too high. */
  refunded: number;
  /** Tokens that were charged in addition to the estimate. */
  charged: number;
  /** Whether an earlier commit or attempt had already settled the reservation at this cost. */
  duplicate: boolean;
  /** Pass this to `refund` to undo the final cost. A commit has a receipt if a policy uses `keep` or credits. */
  receipt?: string;
}

/** An estimated charge, which `withReservation` passes to your work. Call `commit` once you know the real cost. */
export interface Reservation extends Permit {
  /**
   * Replaces the estimate with the real cost and ends the reservation. The cost may be 0 or exceed the estimate. During
   * an outage, it throws an `OutcomeUnknownError` and the client keeps retrying until the reservation expires.
   */
  commit(cost: number | Costs): Promise<Settlement>;
}

/** A reservation or permit in the cluster, which is renewed until it ends. */
export class Hold {
  readonly #batchers: Batchers;
  readonly #retries: Retries;
  readonly #cleanup: Cleanup;
  readonly #owner: Budget;
  readonly #path: string | undefined; // undefined if the cluster holds nothing, because enforcement is off
  readonly #ttlMs: number;
  readonly #lost = new AbortController();
  #cancelRenewal?: Cancel;
  #cancelExpiry?: Cancel;
  #renewedAt = 0; // a time of `performance.now()`
  #ended = false;
  #ending?: Ending; // the latest commit or cancel
  /** Called after a release, even a failed one, which may have been applied. */
  onReleased?: () => void;

  constructor(
    batchers: Batchers, retries: Retries, cleanup: Cleanup, owner: Budget, path: string | undefined, ttlMs: number,
  ) {
    this.#batchers = batchers;
    this.#retries = retries;
    this.#cleanup = cleanup;
    this.#owner = owner;
    this.#path = path;
    this.#ttlMs = ttlMs;
  }

  get signal(): AbortSignal {
    return this.#lost.signal;
  }

  /** Tells the work to stop. The renewals go on until it has. */
  abort(reason: unknown): void {
    this.#lost.abort(reason);
  }

  /** Starts the renewals. `since` is when the client first asked for the hold, which can't be older than that. */
  async start(since: number): Promise<void> {
    if (this.#path === undefined) return;
    if (performance.now() - since < this.#ttlMs / 2) return this.#schedule(since);
    // After retries, the hold may have expired, and the work must not start without it.
    await this.#renew().catch((cause: RlstoreError) => {
      const message = `it was granted late and may stay charged, but can't be renewed: ${cause.message}`;
      throw new OutcomeUnknownError(cause.code, message, { retryable: true, cause });
    });
  }

  /** If a commit is not applied, the work may go on, so the renewals do too. */
  async commit(body: string): Promise<Settlement> {
    const renewing = !this.#ended && this.#path !== undefined;
    this.stop();
    const answer = await this.#settle("commit", body).catch((error: RlstoreError) => {
      if (renewing && error.outcome === "not_applied") {
        this.#ended = false;
        this.#schedule(this.#renewedAt);
      }
      throw error;
    });
    const { committed = 0, refunded = 0, charged = 0, duplicate = false, receipt } = answer ?? {};
    return { committed, refunded, charged, duplicate, ...(receipt ? { receipt } : {}) };
  }

  async cancel(): Promise<void> {
    this.stop();
    await this.#settle("cancel", "");
  }

  async release(): Promise<void> {
    this.stop();
    try {
      await this.#call("release", "");
    } catch (error) {
      if ((error as RlstoreError).retryable) this.#cleanup.add(`${this.#path}/release`, "", { key: this.#owner.key });
      throw error;
    } finally {
      this.onReleased?.();
    }
  }

  /** Renews one last time, so that it expires after a whole TTL. If that fails, it only expires a little sooner. */
  async linger(): Promise<void> {
    this.stop();
    await this.#renew().catch(() => {});
  }

  /** Whether a commit or cancel goes on in the background. */
  get retrying(): boolean {
    return this.#ending !== undefined && this.#retries.has(this.#ending);
  }

  /** Stops the renewals. */
  stop(): void {
    this.#ended = true;
    this.#cancelRenewal?.();
    this.#cancelExpiry?.();
  }

  /** Sends a commit or cancel, in place of any that is still being retried. */
  async #settle(action: "commit" | "cancel", body: string): Promise<Settlement | undefined> {
    if (this.#path === undefined) return;
    const replaces = this.#ending !== undefined && this.#retries.remove(this.#ending);
    const owner = `key ${JSON.stringify(this.#owner.key)} of policy ${JSON.stringify(this.#owner.policy)}`;
    const ending = (this.#ending = {
      path: `${this.#path}/${action}`,
      body,
      what: `the ${action}${body && ` ${body}`} of a reservation for ${owner}`,
      until: performance.now() + this.#ttlMs,
      unknown: replaces, // a retry may be in flight
    });
    return this.#call<Settlement>(action, body).catch((cause: RlstoreError) => {
      ending.unknown ||= cause.outcome === "unknown";
      const retrying = ending === this.#ending && this.#retries.add(ending, cause);
      if (!retrying) throw finalError(ending, cause);
      const message = `${ending.what} is not confirmed, and the client keeps trying: ${cause.message}`;
      throw new OutcomeUnknownError(cause.code, message, { retryable: true, cause });
    });
  }

  async #renew(): Promise<void> {
    const since = performance.now();
    await this.#call("renew", JSON.stringify({ ttl: `${this.#ttlMs}ms` }));
    this.#schedule(since);
  }

  #schedule(since: number): void {
    this.#renewedAt = since;
    if (this.#ended) return;
    const leftMs = since + this.#ttlMs - performance.now();
    // The TTL also passes while the event loop is blocked. But a renewal's answer may have arrived, so read it first.
    const expire = () => afterThisIteration(() => {
      if (this.#renewedAt !== since) return;
      this.#lose(new OutcomeUnknownError("unavailable", "no renewal succeeded within the TTL"));
    });
    this.#cancelExpiry?.();
    this.#cancelExpiry = after(Math.max(leftMs, 0), expire);
    this.#renewIn(Math.max(leftMs / 3, 0));
  }

  #renewIn(delayMs: number): void {
    const failed = (error: RlstoreError) => {
      if (!error.retryable) this.#lose(error);
      else if (!this.#ended) this.#renewIn(Math.min(this.#ttlMs / 10, 1000));
    };
    this.#cancelRenewal?.();
    this.#cancelRenewal = after(delayMs, () => void this.#renew().catch(failed));
  }

  #lose(reason: RlstoreError): void {
    if (this.#ended) return;
    this.stop();
    this.#lost.abort(reason);
  }

  async #call<T>(action: string, body: string): Promise<T | undefined> {
    if (this.#path !== undefined) return this.#batchers.call<T>(`${this.#path}/${action}`, body, "idempotent");
  }
}
