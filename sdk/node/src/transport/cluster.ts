import { isOutage, NotAppliedError, OutcomeUnknownError, RlstoreError, whyUndecided } from "../errors.js";
import { performance, sleep } from "../timers.js";
import { Clock } from "./clock.js";
import { type Attempt, type ConnectionOptions, Endpoint } from "./endpoint.js";
import { Health } from "./health.js";
import { Leaders, type Target } from "./leaders.js";
import { enoughAttempts, tlsMistake } from "./tls.js";
import { SLOW_MEMORY_MS, Watch } from "./watch.js";

export const ATTEMPT_MS = 1000; // then another node gets a chance, even if this one says that it is ready
const SLOW_ATTEMPT_MS = 5000; // replaces it while the cluster is slow; a node gives up then, too
const NEARLY_LATE_MS = 0.7 * ATTEMPT_MS; // a node gives up a little before the attempt does
export const MIN_ATTEMPT_MS = 100; // a shorter retry would likely turn "not applied" into "unknown"
const SLOW_MS = 300; // an attempt that waits longer may be the first of an outage
const MAX_PAUSE_MS = 250; // between attempts; short, so that calls go on soon after an election
const QUICK_ATTEMPTS = 6; // they outlast a failover. After them, a rejection's Retry-After of a second is honored
const REJECTION_INTERVAL_MS = 1200;

// A shard forgets a request id after five minutes, and maybe a disposable one after 30 seconds. Retries must end first.
export const MAX_TIMEOUT_MS = 240_000;
export const DISPOSABLE_TIMEOUT_MS = 20_000;

/**
 * What it means to send a call twice: it has no effect at all, has its effect once, has it once unless the shard has
 * forgotten its disposable id, or may have it twice.
 */
export type Repeat = "read-only" | "idempotent" | "disposable" | "unsafe";

/** Makes one attempt. `deadline` is a time of the cluster's {@link Clock}, and `sendBy` is {@link Attempt.sendBy}. */
type Try<T> = (deadline: number, sendBy: number, tries: number) => Promise<T>;

/** Sends requests to the endpoint that its {@link Watch} chooses, and retries. */
export class Cluster {
  readonly clock: Clock;
  readonly health: Health;
  readonly timeoutMs: number;
  readonly #endpoints: Endpoint[];
  readonly #watch: Watch;
  readonly leaders: Leaders;
  #slowUntil = -Infinity; // a time of `performance.now()`

  constructor(urls: readonly string[], timeoutMs: number, options: ConnectionOptions) {
    this.clock = new Clock(Math.min(timeoutMs, ATTEMPT_MS));
    this.#endpoints = urls.map((url) => new Endpoint(url, options, this.clock));
    this.#watch = new Watch(this.#endpoints, this.clock);
    this.leaders = new Leaders(this.#endpoints);
    this.health = new Health(this.#endpoints, this.clock);
    this.timeoutMs = timeoutMs;
  }

  /**
   * Returns how long the next attempt of a call may take. Both arguments are times of the {@link Clock}. If the cluster
   * is slow, another node is no faster, so a short attempt would only be charged without getting its answer.
   */
  attemptMs(deadline: number, now: number = this.clock.now()): number {
    const mostMs = performance.now() < this.#slowUntil ? SLOW_ATTEMPT_MS : ATTEMPT_MS;
    return Math.min(Math.max(Math.ceil(deadline - now), 1), mostMs);
  }

  /** Returns all endpoints, with `first` or else the current one in front. */
  startingWith(first: Endpoint = this.#watch.current): Endpoint[] {
    return [first, ...this.#endpoints.filter((endpoint) => endpoint !== first)];
  }

  /** Sends a request once. If that fails because of the node, the next request goes to another one. */
  async post<T>(attempt: Attempt, endpoint: Endpoint = this.choose()): Promise<T> {
    const watch = this.#watch;
    const start = this.clock.now();
    // Behind one address, a long listing looks like an unresponsive node.
    const isListing = attempt.timeoutMs > SLOW_ATTEMPT_MS;
    const isLate = () => !isListing && this.clock.now() - start > NEARLY_LATE_MS;
    const mustStay = isListing && this.#endpoints.length === 1;
    const shouldLeave = mustStay ? undefined : () => this.#shouldLeave(endpoint, start, attempt);
    try {
      const answer = await endpoint.post<T>(attempt, shouldLeave);
      watch.answered(endpoint, start);
      if (!hasOnlyErrors(answer)) this.health.answered();
      if (isLate()) watch.answeredLate();
      return answer;
    } catch (error) {
      if (!(error instanceof RlstoreError)) throw error;
      if (error.retryable) this.leaders.forget(endpoint);
      if (isUnanswered(error)) {
        watch.failed(endpoint);
        // The next attempt will be long, and a firewall may have forgotten the other nodes' connections too.
        if (isLate()) for (const other of this.#endpoints) if (other !== endpoint) other.reconnect(start);
      } else {
        watch.answered(endpoint, start);
        if (error.retryable && endpoint === watch.current) watch.moveOn();
      }
      throw error;
    } finally {
      if (isLate()) this.#slowUntil = performance.now() + SLOW_MEMORY_MS;
    }
  }

  /** Makes the next request go to another endpoint than this one. */
  moveOn(endpoint: Endpoint = this.#watch.current): void {
    this.leaders.forget(endpoint);
    if (endpoint === this.#watch.current) this.#watch.moveOn();
  }

  /**
   * Repeats `attempt` until it succeeds, fails for good, or the time is up. `withinMs` can shorten that time. Like the
   * life of a request id, it also passes while the event loop is blocked. In an outage, there is only one attempt.
   */
  async retry<T>(repeat: Repeat, attempt: Try<T>, withinMs: number = Infinity): Promise<T> {
    this.clock.acquire();
    const start = performance.now();
    const idLifeMs = repeat === "disposable" ? DISPOSABLE_TIMEOUT_MS : MAX_TIMEOUT_MS;
    const deadline = this.clock.now(start) + Math.min(this.timeoutMs, withinMs, idLifeMs);
    let sendBy = start + withinMs;
    let unknown = false; // once an attempt may have been applied, no later rejection can rule that out
    let overQuota: RlstoreError | undefined; // a later timeout must not hide it, or the take could fail open
    let hasAnswer = false;
    try {
      for (let failures = 1; ; failures++) {
        const began = this.clock.now();
        try {
          return await attempt(deadline, sendBy, failures - 1);
        } catch (failure) {
          if (!(failure instanceof RlstoreError)) throw failure;
          unknown ||= failure.outcome === "unknown" && repeat !== "read-only";
          hasAnswer ||= !isUnanswered(failure);
          const mistake = hasAnswer ? undefined : tlsMistake(this.#endpoints);
          const error = mistake ?? asSilence(failure);
          if (unknown) sendBy = Math.min(sendBy, start + idLifeMs);
          if (error.code === "too-many-requests") overQuota = error;
          if (error.code === "no-leader") this.#slowUntil = -Infinity; // it may be partitioned, so try others soon
          if (whyUndecided(error) === "awaits-restore") { // the nodes are ready, but a retry won't help
            this.health.awaitRestore();
            throw withOutcome(error, unknown);
          }
          const pauseMs = this.#pauseMs(error, failures, began, deadline);
          const timedOut = deadline - this.clock.now() - pauseMs < MIN_ATTEMPT_MS;
          const hadFullTime = withinMs >= this.timeoutMs;
          if (timedOut && hadFullTime && isOutage(overQuota ?? error)) this.health.timedOut();
          const late = timedOut || sendBy - performance.now() - pauseMs < MIN_ATTEMPT_MS || this.health.isOut;
          const isHopeless = mistake && failures >= enoughAttempts(this.#endpoints.length);
          if (!error.retryable || isHopeless || late || (unknown && repeat === "unsafe")) {
            throw withOutcome(overQuota && isOutage(error) ? overQuota : error, unknown);
          }
          if (pauseMs > 0) await sleep(pauseMs);
        }
      }
    } finally {
      this.clock.release();
    }
  }

  close(): void {
    this.health.close();
    for (const endpoint of this.#endpoints) endpoint.close();
  }

  /**
   * Returns the endpoint for the next request: if possible, the leader of `target`. In an outage, only a node that
   * answers probes is worth asking.
   */
  choose(target?: Target): Endpoint {
    if (!this.health.isOut) return (target && this.leaders.find(target)) || this.#watch.current;
    const endpoint = this.startingWith().find((each) => this.health.answering.has(each));
    if (endpoint) return endpoint;
    const message = "no node answers, so the call was not sent; the client keeps looking for one";
    throw new NotAppliedError("unavailable", message, { retryable: true });
  }

  /** Returns the pause after an attempt from the time `began`. However long, it leaves time for a last attempt. */
  #pauseMs(error: RlstoreError, failures: number, began: number, deadline: number): number {
    const quickMs = Math.min(5 * 2 ** failures, MAX_PAUSE_MS);
    if (isUnanswered(error)) return failures < this.#endpoints.length ? 0 : quickMs;
    if (failures < QUICK_ATTEMPTS) return quickMs;
    const dueAt = Math.min(began + REJECTION_INTERVAL_MS * (1 + Math.random() / 8), deadline - MAX_PAUSE_MS);
    return Math.max(quickMs, dueAt - this.clock.now());
  }

  #shouldLeave(endpoint: Endpoint, start: number, { tries = 0, passes }: Attempt): boolean {
    if (this.health.isOut) return !this.health.answering.has(endpoint) && Boolean(passes?.());
    if (this.clock.now() - start > SLOW_MS) this.health.suspect();
    return this.#watch.shouldLeave(endpoint, start, tries);
  }
}

/** A batch has status 200 even if all its calls fail, which must not end an outage. */
function hasOnlyErrors(answer: unknown): boolean {
  return (answer as { results?: object[] } | undefined)?.results?.every((result) => "error" in result) ?? false;
}

function isUnanswered(error: RlstoreError): boolean {
  return error.code === "unavailable" || error.code === "tls";
}

/** One node's TLS error counts as no response. It must not keep a take from failing open when the others are down. */
function asSilence(error: RlstoreError): RlstoreError {
  if (error.code !== "tls") return error;
  return new NotAppliedError("unavailable", error.message, { retryable: true, cause: error });
}

function withOutcome(error: RlstoreError, unknown: boolean): RlstoreError {
  if (unknown === (error.outcome === "unknown")) return error;
  const options = { retryable: error.retryable, cause: error };
  return unknown
    ? new OutcomeUnknownError(error.code, `${error.message}; an earlier attempt may have been applied`, options)
    : new NotAppliedError(error.code, error.message, options);
}
