import { NotAppliedError, OutcomeUnknownError, type RlstoreError } from "../errors.js";
import { after, type Cancel, performance } from "../timers.js";
import type { Batchers } from "./batcher.js";

const PAUSE_MS = 500; // between rounds
const ROUND_MS = 1000; // a round keeps the process alive, so it is short

/** The commit or cancel of a reservation. */
export interface Ending {
  path: string;
  body: string;
  /** Names it in errors. */
  what: string;
  /** When the reservation has expired, as a time of `performance.now()`. */
  until: number;
  /** An attempt may have been applied. */
  unknown: boolean;
}

/** Returns the error for an ending that nobody tries again. */
export function finalError({ what, unknown }: Ending, cause: RlstoreError): RlstoreError {
  const options = { retryable: cause.retryable, cause };
  return unknown
    ? new OutcomeUnknownError(cause.code, `${what} may not have been applied: ${cause.message}`, options)
    : new NotAppliedError(cause.code, `${what} was not applied: ${cause.message}`, options);
}

/**
 * Repeats the commits and cancels that have failed in an outage, because otherwise their estimates would be billed.
 * All share one pause, in which the process may exit.
 */
export class Retries {
  readonly #batchers: Batchers;
  readonly #onError: (error: RlstoreError) => void;
  readonly #pending = new Map<Ending, RlstoreError>(); // with the latest error
  #cancelPause?: Cancel; // set until its round has ended
  #round?: Promise<unknown>;
  #closed = false;

  constructor(batchers: Batchers, onError: (error: RlstoreError) => void) {
    this.#batchers = batchers;
    this.#onError = onError;
  }

  /** Reports whether there will be another attempt after this error. */
  add(ending: Ending, error: RlstoreError): boolean {
    if (this.#closed || !error.retryable || performance.now() >= ending.until) return false;
    this.#pending.set(ending, error);
    this.#schedule();
    return true;
  }

  has(ending: Ending): boolean {
    return this.#pending.has(ending);
  }

  /** Stops trying, and reports whether it still was. */
  remove(ending: Ending): boolean {
    return this.#pending.delete(ending);
  }

  /** Waits for the attempts in flight, and reports the endings that are left. */
  async close(): Promise<void> {
    this.#closed = true;
    this.#cancelPause?.();
    await this.#round;
    for (const [ending, error] of this.#pending) this.#onError(finalError(ending, error));
    this.#pending.clear();
  }

  #schedule(): void {
    if (this.#closed || this.#pending.size === 0) return;
    this.#cancelPause ??= after(PAUSE_MS, () => {
      this.#round = Promise.all([...this.#pending.keys()].map((ending) => this.#try(ending))).finally(() => {
        this.#cancelPause = undefined;
        this.#schedule();
      });
    }, { keepsAlive: false });
  }

  async #try(ending: Ending): Promise<void> {
    const call = this.#batchers.call(ending.path, ending.body, "idempotent", { withinMs: ROUND_MS });
    const error = await call.then(() => undefined, (error: RlstoreError) => error);
    const wanted = this.remove(ending);
    if (!wanted || !error) return;
    ending.unknown ||= error.outcome === "unknown";
    if (!this.add(ending, error)) this.#onError(finalError(ending, error));
  }
}
