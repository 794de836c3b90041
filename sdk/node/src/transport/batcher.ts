import { fromProblem, isOutage, NotAppliedError, OutcomeUnknownError, type Problem, RlstoreError } from "../errors.js";
import { afterThisIteration } from "../timers.js";
import { type Decision, toDecision, type WireDecision } from "../types/decision.js";
import { ATTEMPT_MS, type Cluster, MIN_ATTEMPT_MS } from "./cluster.js";
import type { Target } from "./leaders.js";

// Batches are small, so that a node works on one while this process handles another. They also fit into a node's limit
// of 4 MiB, even if each take has MAX_REQUEST_BYTES.
const MAX_BATCH = 128;
// Further takes wait here. If a burst were sent at once, all its attempts would time out, and so would the retries.
const MAX_TAKES_IN_FLIGHT = 16 * MAX_BATCH;
// Each needs a connection. With 300 takes a second that last 35 ms each, about ten are in flight.
const MAX_BATCHES_IN_FLIGHT = 32;
// Takes share a batch only if their timeouts are this close, so that one that is nearly out of time can't rush others.
const TIMEOUT_SLACK_MS = 50;

export const ASK_FOR_HEADERS: Record<string, string> = { "X-Rlstore-Headers": "true" };

interface Take {
  target: Target;
  json: string;
  wantsHeaders: boolean;
  since: number;
  deadline: number;
  sendBy: number;
  tries: number;
  passes: () => boolean;
  resolve: (decision: Decision) => void;
  reject: (error: unknown) => void;
}

interface BatchOptions {
  /** The batch should go to this take's leader. */
  target?: Target;
  atomic: boolean;
  wantsHeaders: boolean;
  timeoutMs: number;
  sendBy: number;
  tries: number;
  passes: () => boolean;
}

/** Combines the takes of one event loop iteration into batches. It never waits for more. */
export class Batcher {
  readonly #cluster: Cluster;
  readonly #unsafe: boolean;
  readonly #waiting: Take[] = [];
  #batchesInFlight = 0;
  #takesInFlight = 0;

  /** `unsafe` says that its takes have no request ids. */
  constructor(cluster: Cluster, unsafe: boolean) {
    this.#cluster = cluster;
    this.#unsafe = unsafe;
  }

  /** Makes one attempt at a take. */
  take(
    target: Target,
    json: string,
    wantsHeaders: boolean,
    passes: () => boolean,
    deadline: number,
    sendBy: number,
    tries: number,
  ): Promise<Decision> {
    return new Promise((resolve, reject) => {
      if (this.#waiting.length === 0) afterThisIteration(() => this.#flush());
      const since = this.#cluster.clock.now();
      this.#waiting.push({ target, json, wantsHeaders, since, deadline, sendBy, tries, passes, resolve, reject });
    });
  }

  /** Makes one attempt at an atomic batch. An error in one take fails all. */
  async takeAtomically(
    requests: string[],
    headers: boolean,
    passes: () => boolean,
    deadline: number,
    sendBy: number,
    tries: number,
  ): Promise<Decision[]> {
    const timeoutMs = this.#cluster.attemptMs(deadline);
    const options = { atomic: true, wantsHeaders: headers, timeoutMs, sendBy, tries, passes };
    const results = await this.#post(requests, options);
    const error = results.find((result) => result instanceof RlstoreError);
    if (error) throw error;
    return results as Decision[];
  }

  #flush(): void {
    const now = this.#cluster.clock.now();
    while (this.#waiting[0] && this.#hasRoom()) {
      const timeoutOf = (take: Take) => this.#cluster.attemptMs(take.deadline, now);
      const timeoutMs = timeoutOf(this.#waiting[0]);
      const slackMs = Math.max(TIMEOUT_SLACK_MS, timeoutMs - ATTEMPT_MS); // a slow store needs large batches most
      const fits = (take?: Take) => take && timeoutOf(take) >= timeoutMs - TIMEOUT_SLACK_MS &&
        timeoutOf(take) <= timeoutMs + slackMs;
      let size = 1;
      while (size < MAX_BATCH && fits(this.#waiting[size])) size++;
      const takes = this.#waiting.splice(0, size);
      // If waiting has used up nearly all the time, an attempt would only make the outcome unknown.
      if (timeoutMs > Math.min(now - takes[0]!.since, MIN_ATTEMPT_MS)) {
        void this.#send(takes, timeoutMs);
      } else {
        const error = new NotAppliedError("unavailable", "the take timed out before it was sent", { retryable: true });
        for (const take of takes) take.reject(error);
      }
    }
  }

  #hasRoom(): boolean {
    return this.#batchesInFlight < MAX_BATCHES_IN_FLIGHT && this.#takesInFlight < MAX_TAKES_IN_FLIGHT;
  }

  async #send(takes: Take[], timeoutMs: number): Promise<void> {
    this.#batchesInFlight++;
    this.#takesInFlight += takes.length;
    try {
      const wantsHeaders = takes.some((take) => take.wantsHeaders);
      const sendBy = takes.reduce((earliest, take) => Math.min(earliest, take.sendBy), Infinity);
      const tries = takes.reduce((most, take) => Math.max(most, take.tries), 0);
      const requests = takes.map((take) => take.json);
      // A batch has takes of several shards. If a leader fails, only a node that forwards can repeat an unsafe take.
      const goesToLeader = takes.length === 1 && tries === 0 && !this.#unsafe;
      const target = goesToLeader ? takes[0]!.target : undefined;
      const passes = () => (this.#unsafe ? takes.every((take) => take.passes()) : releasePassing(takes));
      const options = { target, atomic: false, wantsHeaders, timeoutMs, sendBy, tries, passes };
      const results = await this.#post(requests, options);
      results.forEach((result, i) => {
        if (result instanceof RlstoreError) takes[i]!.reject(result);
        else takes[i]!.resolve(result);
      });
    } catch (error) {
      for (const take of takes) take.reject(error);
    }
    this.#batchesInFlight--;
    this.#takesInFlight -= takes.length;
    afterThisIteration(() => this.#flush()); // by then, the cluster knows whether these takes have found no leader
  }

  async #post(
    requests: string[],
    { target, atomic, wantsHeaders, timeoutMs, sendBy, tries, passes }: BatchOptions,
  ): Promise<(Decision | RlstoreError)[]> {
    const endpoint = this.#cluster.choose(target);
    const { results } = await this.#cluster.post<{ results?: (WireDecision | { error: Problem })[] }>({
      path: "/v1/take/batch",
      body: `{"atomic":${atomic},"requests":[${requests.join(",")}]}`,
      headers: wantsHeaders ? ASK_FOR_HEADERS : undefined,
      timeoutMs,
      sendBy,
      tries,
      passes,
      unsafe: this.#unsafe,
    }, endpoint);
    if (results?.length !== requests.length) {
      throw new OutcomeUnknownError("bad-response", "the answer doesn't have a result per take; check the endpoints");
    }
    const answers = results.map((result) => ("error" in result ? fromProblem(result.error) : toDecision(result)));
    for (const result of results) {
      if ("mode" in result && result.policy) this.#cluster.leaders.noteMode(result.policy, result.mode);
    }
    // The node may be partitioned from the others.
    if (answers.some((answer) => answer instanceof RlstoreError && isOutage(answer))) this.#cluster.moveOn(endpoint);
    if (results.some((result) => "source" in result && result.source === "store")) this.#cluster.health.served();
    return answers;
  }
}

/** Ends the wait of the takes that pass anyway, and reports whether all do. The others may still get a decision. */
function releasePassing(takes: Take[]): boolean {
  const passing = takes.filter((take) => take.passes());
  const error = new OutcomeUnknownError("unavailable", "the node is unresponsive", { retryable: true });
  for (const take of passing) take.reject(error);
  return passing.length === takes.length;
}
