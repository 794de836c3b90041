import { fromProblem, isOutage, NotAppliedError, OutcomeUnknownError, type Problem, RlstoreError } from "../errors.js";
import { afterThisIteration, performance } from "../timers.js";
import type { WireDecision } from "../types/decision.js";
import { ATTEMPT_MS, type Cluster, MIN_ATTEMPT_MS, type Repeat } from "./cluster.js";
import { type Attempt, UnroutedError } from "./endpoint.js";
import type { Target } from "./leaders.js";

// Batches are small, so that a node works on one while this process handles another. They also fit into a node's limit
// of 4 MiB, even if each call has MAX_REQUEST_BYTES.
const MAX_BATCH = 128;
// Further calls wait here. If a burst were sent at once, all its attempts would time out, and so would the retries.
const MAX_CALLS_IN_FLIGHT = 16 * MAX_BATCH;
// Each needs a connection. With 300 takes a second that last 35 ms each, about ten are in flight.
const MAX_BATCHES_IN_FLIGHT = 32;
// Calls share a batch only if their timeouts are this close, so that one that is nearly out of time can't rush others.
const TIMEOUT_SLACK_MS = 50;

const TAKE_BATCH = "/v1/take/batch";
const ASK_FOR_HEADERS = { "X-Rlstore-Headers": "true" };

/**
 * Each lane has its own batches and bounds. A take may be decided from memory, so it must not wait for other calls to
 * reach the log, and a flood of requests must not hold up the follow-ups, such as releases and renewals. Singles can't
 * share a request, but the bounds keep a burst of them from opening a connection each.
 */
type Lane = "takes" | "requests" | "follow-ups" | "singles";

interface Route {
  lane: Lane;
  /** The JSON fields that replace the path in /v1/batch. */
  fields?: string;
}

const ROUTES: Record<string, Route> = {
  "/v1/take": { lane: "takes" },
  "/v1/peek": { lane: "requests", fields: '"op":"peek"' },
  "/v1/permits": { lane: "requests", fields: '"op":"acquire"' },
  "/v1/reservations": { lane: "requests", fields: '"op":"reserve"' },
  "/v1/refund": { lane: "follow-ups", fields: '"op":"refund"' },
};

/** Handles the paths that ROUTES lacks. For example, /v1/permits/ID/renew has the op "permit-renew". */
function otherRoute(path: string): Route {
  const [, kind, id, step] = /^\/v1\/(permit|reservation)s\/(.+)\/(\w+)$/.exec(path) ?? [];
  if (!kind) return { lane: "singles" };
  return { lane: "follow-ups", fields: `"op":"${kind}-${step}","id":${JSON.stringify(id)}` };
}

interface CallOptions extends Pick<Attempt, "method" | "passes" | "onWarnings"> {
  /** If a take is alone, it should go to this key's leader. */
  target?: Target;
  wantsHeaders?: boolean;
  withinMs?: number;
}

/** One attempt at a call. `path` and `body` are what its own route takes. */
interface Call {
  path: string;
  body: string;
  route: Route;
  options: CallOptions;
  since: number;
  deadline: number;
  sendBy: number;
  tries: number;
  needsOwnRoute?: boolean;
  resolve: (answer: Answer) => void;
  reject: (error: unknown) => void;
}

/** It is undefined after a DELETE. */
type Answer = Partial<WireDecision> | undefined;

/** Sends calls, in batches if their routes allow it. Each call has its own timeout and retries. */
export class Batchers {
  readonly #cluster: Cluster;
  readonly #safe: Partial<Record<Lane, Batcher>> = {};
  // Calls without a request id get separate batches, or they would make the others wait for an unresponsive node.
  readonly #unsafe: Partial<Record<Lane, Batcher>> = {};

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  /** Returns what the route `path` would answer to `body`. */
  call<T>(path: string, body: string, repeat: Repeat, options: CallOptions = {}): Promise<T> {
    const unsafe = repeat === "unsafe";
    const lanes = unsafe ? this.#unsafe : this.#safe;
    const route = ROUTES[path] ?? otherRoute(path);
    const batcher = (lanes[route.lane] ??= new Batcher(this.#cluster, route.lane, unsafe));
    const attempt = (deadline: number, sendBy: number, tries: number) => new Promise<Answer>((resolve, reject) => {
      const since = this.#cluster.clock.now();
      batcher.add({ path, body, route, options, since, deadline, sendBy, tries, resolve, reject });
    });
    return this.#cluster.retry(repeat, attempt, options.withinMs) as Promise<T>;
  }

  /** An error in one take fails all. */
  takeAtomically(
    takes: string[], repeat: Repeat, wantsHeaders: boolean, passes: () => boolean,
  ): Promise<WireDecision[]> {
    const headers = wantsHeaders ? ASK_FOR_HEADERS : undefined;
    const request = { ...takeBatch(takes, true), headers, passes, unsafe: repeat === "unsafe" };
    return this.#cluster.retry(repeat, async (deadline, sendBy, tries) => {
      const timeoutMs = this.#cluster.attemptMs(deadline);
      const results = await postBatch(this.#cluster, { ...request, timeoutMs, sendBy, tries }, takes.length);
      const error = results.find((result) => result instanceof RlstoreError);
      if (error) throw error;
      return results as WireDecision[];
    });
  }
}

/** Combines the calls of one event loop iteration into batches. It never waits for more. */
class Batcher {
  readonly #cluster: Cluster;
  readonly #unsafe: boolean;
  readonly #waiting: Call[] = [];
  readonly #maxBatch: number;
  #batchesInFlight = 0;
  #callsInFlight = 0;

  /** `unsafe` says that its calls have no request ids. */
  constructor(cluster: Cluster, lane: Lane, unsafe: boolean) {
    this.#cluster = cluster;
    this.#maxBatch = lane === "singles" ? 1 : MAX_BATCH;
    this.#unsafe = unsafe;
  }

  add(call: Call): void {
    if (this.#waiting.length === 0) afterThisIteration(() => this.#flush());
    this.#waiting.push(call);
  }

  #flush(): void {
    const real = performance.now();
    const now = this.#cluster.clock.now(real);
    const timeoutOf = (call: Call) => this.#cluster.attemptMs(call.deadline, now);
    while (this.#waiting[0] && this.#hasRoom()) {
      const timeoutMs = timeoutOf(this.#waiting[0]);
      const slackMs = Math.max(TIMEOUT_SLACK_MS, timeoutMs - ATTEMPT_MS); // a slow store needs large batches most
      const batch: Call[] = [];
      const others: Call[] = [];
      for (const call of this.#waiting.splice(0, this.#maxBatch)) {
        const ownMs = timeoutOf(call);
        // If waiting has used up nearly all the time, an attempt would only make the outcome unknown.
        const isLate = real > call.sendBy || ownMs <= Math.min(now - call.since, MIN_ATTEMPT_MS);
        const fits = ownMs >= timeoutMs - TIMEOUT_SLACK_MS && ownMs <= timeoutMs + slackMs;
        const mayJoin = batch.length === 0 || !(call.needsOwnRoute || batch[0]!.needsOwnRoute);
        if (isLate) call.reject(notSent());
        else (fits && mayJoin ? batch : others).push(call);
      }
      this.#waiting.unshift(...others);
      if (batch.length > 0) void this.#send(batch, timeoutMs);
    }
  }

  #hasRoom(): boolean {
    return this.#batchesInFlight < MAX_BATCHES_IN_FLIGHT && this.#callsInFlight < MAX_CALLS_IN_FLIGHT;
  }

  async #send(calls: Call[], timeoutMs: number): Promise<void> {
    this.#batchesInFlight++;
    this.#callsInFlight += calls.length;
    try {
      const results = await this.#post(calls, timeoutMs);
      results.forEach((result, i) => settle(calls[i]!, result));
    } catch (error) {
      // A gateway may allow only the calls' own routes, and its 404 means an outage only on a route that has worked.
      const mustSplit = error instanceof UnroutedError && calls.length > 1 && calls[0]!.route.fields;
      if (mustSplit) this.#waiting.unshift(...calls.map((call) => ({ ...call, needsOwnRoute: true })));
      else for (const call of calls) call.reject(error);
    }
    this.#batchesInFlight--;
    this.#callsInFlight -= calls.length;
    // By then, the cluster knows whether these calls have found no leader.
    if (this.#waiting.length > 0) afterThisIteration(() => this.#flush());
  }

  async #post(calls: Call[], timeoutMs: number): Promise<(Answer | RlstoreError)[]> {
    const { path, body, options } = calls[0]!;
    const isAlone = calls.length === 1;
    const unsafe = this.#unsafe;
    const headers = calls.some((call) => call.options.wantsHeaders) ? ASK_FOR_HEADERS : undefined;
    const sendBy = calls.reduce((earliest, call) => Math.min(earliest, call.sendBy), Infinity);
    const tries = calls.reduce((most, call) => Math.max(most, call.tries), 0);
    const passes = () => (unsafe || isAlone ? calls.every(passesAnyway) : releasePassing(calls));
    const { method, onWarnings } = options;
    const attempt = { method, path, body, headers, timeoutMs, sendBy, tries, passes, unsafe, onWarnings };
    if (path !== "/v1/take") {
      if (isAlone) return [await this.#cluster.post<Answer>(attempt)];
      return postBatch(this.#cluster, { ...attempt, ...mixedBatch(calls) }, calls.length);
    }
    // A batch has takes of several shards. If a leader fails, only a node that forwards can repeat an unsafe take.
    const target = isAlone && tries === 0 && !unsafe ? options.target : undefined;
    const request = takeBatch(calls.map((call) => call.body), false);
    return postBatch(this.#cluster, { ...attempt, ...request }, calls.length, target);
  }
}

function takeBatch(takes: string[], atomic: boolean): Pick<Attempt, "path" | "body"> {
  return { path: TAKE_BATCH, body: `{"atomic":${atomic},"requests":[${takes.join(",")}]}` };
}

function mixedBatch(calls: Call[]): Pick<Attempt, "path" | "body"> {
  const items = calls.map(({ route, body }) => (body ? `{${route.fields},${body.slice(1)}` : `{${route.fields}}`));
  return { path: "/v1/batch", body: `{"requests":[${items.join(",")}]}` };
}

async function postBatch(cluster: Cluster, attempt: Attempt, size: number, target?: Target) {
  const endpoint = cluster.choose(target);
  const { results } = await cluster.post<{ results?: Partial<WireDecision & { error: Problem }>[] }>(attempt, endpoint);
  if (results?.length !== size) {
    throw new OutcomeUnknownError("bad-response", "the answer doesn't have a result per call; check the endpoints");
  }
  const answers = results.map((result): Answer | RlstoreError => (result.error ? fromProblem(result.error) : result));
  // The node may be partitioned from the others.
  if (answers.some((answer) => answer instanceof RlstoreError && isOutage(answer))) cluster.moveOn(endpoint);
  if (attempt.path !== TAKE_BATCH) return answers;
  for (const { policy, mode } of results) if (policy && mode) cluster.leaders.noteMode(policy, mode);
  if (results.some(({ source }) => source === "store")) cluster.health.served();
  return answers;
}

function settle(call: Call, result: Answer | RlstoreError): void {
  if (result instanceof RlstoreError) return call.reject(result);
  if (result?.headers && !call.options.wantsHeaders) result.headers = undefined; // another call has asked for them
  call.resolve(result);
}

function notSent(): RlstoreError {
  return new NotAppliedError("unavailable", "the call timed out before it was sent", { retryable: true });
}

const passesAnyway = (call: Call) => call.options.passes?.() ?? false;

/** Ends the wait of the calls that pass anyway, and reports whether all do. The others may still get an answer. */
function releasePassing(calls: Call[]): boolean {
  const passing = calls.filter(passesAnyway);
  const error = new OutcomeUnknownError("unavailable", "the node is unresponsive", { retryable: true });
  for (const call of passing) call.reject(error);
  return passing.length === calls.length;
}
