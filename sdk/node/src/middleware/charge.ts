import { onAbort } from "../abort.js";
import type { Client } from "../client.js";
import { NotAppliedError, reworded, RlstoreError } from "../errors.js";
import { after } from "../timers.js";
import type { Hold } from "../transport/hold.js";
import { refundsOf, type Take, wasCharged } from "../types/refunds.js";
import { bucketName, type Budget, type BudgetOptions } from "../types/request.js";

const MAX_WAIT_MS = 1000; // how long a request or response waits for refunds and releases, as in an outage

const returns = new Map<string, Set<Promise<void>>>(); // the refunds and releases on their way, by bucket

function bucketsOf(own: Budget, { anonymous, also }: BudgetOptions): string[] {
  return [bucketName(own, anonymous), ...(also ?? []).map((each) => bucketName(each))];
}

/** Waits for what is on its way back to a request's buckets, because its caller may have sent the last request, too. */
export async function waitForReturns(own: Budget, options: BudgetOptions): Promise<void> {
  const pending = returns.size > 0 ? bucketsOf(own, options).flatMap((name) => [...(returns.get(name) ?? [])]) : [];
  if (pending.length > 0) await waitAtMost(pending);
}

/** Waits until all of `work` has ended or the time is up. The work goes on either way. */
export function waitAtMost(work: Promise<unknown>[], ms: number = MAX_WAIT_MS): Promise<void> {
  return new Promise((resolve) => {
    const cancel = after(ms, resolve);
    void Promise.allSettled(work).then(() => resolve(cancel()));
  });
}

/** What middleware needs of a client. */
export type Store = Pick<Client, "take" | "refund" | "onError" | "internal">;

/** Makes `close` wait for `work`. In place of a client, an application may pass an object that has only `take`. */
export function keepOpen<T>(client: Partial<Store>, work: () => Promise<T>): Promise<T> {
  return client.internal ? client.internal.keepOpen(work) : work();
}

/** What one middleware has got for a request: a take, or a permit. Its methods report errors instead of throwing. */
export class Charge {
  readonly #client: Store;
  readonly #take: Take;
  #hold?: Hold; // until it is released
  #refundIf?: (status: number) => boolean | Promise<boolean>; // until the status is known
  #refundable = true;
  #letClose = () => {};

  constructor(client: Store, take: Take, hold?: Hold, refundIf?: (status: number) => boolean | Promise<boolean>) {
    this.#client = client;
    this.#take = take;
    this.#hold = hold;
    this.#refundIf = refundIf;
    if (!hold) return;
    void client.internal.keepOpen(() => new Promise<void>((resolve) => (this.#letClose = resolve)));
    onAbort(hold.signal, () => this.#report("a running request has lost its permit", hold.signal.reason));
  }

  get hasPermit(): boolean {
    return this.#hold !== undefined;
  }

  get wantsStatus(): boolean {
    return this.#refundIf !== undefined;
  }

  /** A take without a receipt or `refundIf` stays charged, because it counts attempts. */
  get canGoBack(): boolean {
    const { decision } = this.#take;
    const wanted = this.wantsStatus || decision.receipt !== undefined;
    return this.hasPermit || (wanted && wasCharged(decision) && this.#client.refund !== undefined);
  }

  /** The handler won't run. A permit never has a receipt, but may be billed. */
  async giveBack(): Promise<void> {
    const wanted = this.canGoBack;
    this.#refundIf = undefined;
    await Promise.all([wanted && this.#return("refund", () => this.#refund()), this.release()]);
  }

  /** The handler has set a status for a caller who is still there. Without a promise, there is nothing to wait for. */
  answered(status: number): Promise<void> | undefined {
    const refundIf = this.#refundIf;
    this.#refundIf = undefined;
    try {
      const wanted = refundIf?.(status);
      if (wanted) return this.#return("refund", async () => (await wanted) && this.#refund());
    } catch (error) {
      this.#report("could not refund a request", error);
    }
  }

  async release(): Promise<void> {
    const hold = this.#hold;
    this.#hold = undefined;
    if (hold) await this.#return("release the permit of", () => hold.release());
    this.#letClose();
  }

  /** Lets the permit last for its TTL from now, unless it is released sooner. */
  linger(): void {
    void this.#hold?.linger().finally(this.#letClose);
  }

  async #refund(): Promise<void> {
    if (!this.#refundable) return;
    this.#refundable = false;
    const client = this.#client.internal ?? this.#client;
    await Promise.all(refundsOf(this.#take).map((refund) => client.refund(...refund)));
  }

  /** Sends a refund or release, for which `close` and the next requests of its buckets wait. */
  async #return(action: string, send: () => Promise<unknown>): Promise<void> {
    const buckets = bucketsOf(this.#take, this.#take.options);
    const failed = (error: unknown) => this.#report(`could not ${action} a request`, error);
    const done = keepOpen(this.#client, send).then(() => {}, failed);
    for (const name of buckets) returns.getOrInsert(name, new Set()).add(done);
    await done;
    for (const name of buckets) {
      returns.get(name)?.delete(done);
      if (returns.get(name)?.size === 0) returns.delete(name);
    }
  }

  #report(what: string, cause: unknown): void {
    const message = `policy ${JSON.stringify(this.#take.policy)}: ${what}: ${String(cause)}`;
    const isOurs = cause instanceof RlstoreError;
    this.#client.onError?.(isOurs ? reworded(cause, message) : new NotAppliedError("refund-if", message, { cause }));
  }
}
