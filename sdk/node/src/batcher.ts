import type { Cluster } from "./cluster.js";
import { type Decision, toDecision, type WireDecision } from "./decision.js";
import { fromProblem, isOutage, OutcomeUnknownError, type Problem, RlstoreError } from "./errors.js";

// Takes that wait together are split into a few batches, so that a node works on one while this process handles
// another. MAX_BATCH requests of MAX_REQUEST_BYTES fit into a node's limit of 4 MiB.
const PARTS = 4;
const MIN_BATCH = 128;
const MAX_BATCH = 1000;

interface Take {
  json: string;
  wantsHeaders: boolean;
  resolve: (decision: Decision) => void;
  reject: (error: unknown) => void;
}

/** Combines the takes of one turn of the event loop into batches. It never waits for more. */
export class Batcher {
  readonly #cluster: Cluster;
  #waiting = new Map<number, Take[]>(); // by timeout, so that a take that is nearly out of time can't rush others

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  /** Makes one attempt at a take. */
  take(json: string, wantsHeaders: boolean, timeoutMs: number): Promise<Decision> {
    return new Promise((resolve, reject) => {
      if (this.#waiting.size === 0) setImmediate(() => this.#flush());
      let takes = this.#waiting.get(timeoutMs);
      if (!takes) this.#waiting.set(timeoutMs, (takes = []));
      takes.push({ json, wantsHeaders, resolve, reject });
    });
  }

  /** Makes one attempt at an atomic batch. An error in one take fails all. */
  async takeAtomically(requests: string[], timeoutMs: number): Promise<Decision[]> {
    const results = await this.#post(requests, { atomic: true, wantsHeaders: false, timeoutMs });
    const error = results.find((result) => result instanceof RlstoreError);
    if (error) throw error;
    return results as Decision[];
  }

  #flush(): void {
    for (const [timeoutMs, takes] of this.#waiting) {
      const size = Math.min(Math.max(Math.ceil(takes.length / PARTS), MIN_BATCH), MAX_BATCH);
      for (let i = 0; i < takes.length; i += size) void this.#send(takes.slice(i, i + size), timeoutMs);
    }
    this.#waiting.clear();
  }

  async #send(takes: Take[], timeoutMs: number): Promise<void> {
    try {
      const wantsHeaders = takes.some((take) => take.wantsHeaders);
      const results = await this.#post(takes.map((take) => take.json), { atomic: false, wantsHeaders, timeoutMs });
      results.forEach((result, i) => {
        if (result instanceof RlstoreError) takes[i]!.reject(result);
        else takes[i]!.resolve(result);
      });
    } catch (error) {
      for (const take of takes) take.reject(error);
    }
  }

  async #post(
    requests: string[],
    { atomic, wantsHeaders, timeoutMs }: { atomic: boolean; wantsHeaders: boolean; timeoutMs: number },
  ): Promise<(Decision | RlstoreError)[]> {
    const { results } = await this.#cluster.post<{ results?: (WireDecision | { error: Problem })[] }>({
      path: "/v1/take/batch",
      body: `{"atomic":${atomic},"requests":[${requests.join(",")}]}`,
      headers: wantsHeaders ? { "X-Rlstore-Headers": "true" } : undefined,
      timeoutMs,
    });
    if (results?.length !== requests.length) {
      throw new OutcomeUnknownError("bad-response", "the answer doesn't have a result per take; check the endpoints");
    }
    const answers = results.map((result) => ("error" in result ? fromProblem(result.error) : toDecision(result)));
    // The node may be cut off from the others.
    if (answers.some((answer) => answer instanceof RlstoreError && isOutage(answer))) this.#cluster.moveOn();
    return answers;
  }
}
