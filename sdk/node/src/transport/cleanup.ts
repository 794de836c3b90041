import { closedError, type RlstoreError } from "../errors.js";
import { performance, sleep } from "../timers.js";
import { keyIn } from "../types/request.js";
import { type Cluster, MAX_TIMEOUT_MS } from "./cluster.js";

const MAX_PENDING = 1024; // the grants of dropped replays are left to expire
const MAX_IN_FLIGHT = 8; // each needs a connection
const PAUSE_MS = 250; // after a failure; the process may exit in it
const MAX_LOOKUPS = 4; // they span six seconds, because they can overtake a call that a node holds for five
const LOOKUP_PAUSE_MS = 2000;
export const FOREIGN_RECEIPT = "rct_CAAAAAAAAAA"; // well-formed, for no tokens, and with a checksum that fits no key

/** Gets a replay's answer, and the time of `performance.now()` before it was sent. */
type Undo<T> = (answer: T, since: number) => Promise<unknown>;

interface Replay {
  key: string;
  path: string;
  body: string;
  undo?: Undo<never>;
  /** A time of `performance.now()`, after which the shard forgets the request id, or a refund's window ends. */
  until: number;
  lookupsLeft: number;
}

interface ReplayOptions<T> {
  undo?: Undo<T>;
  sendBy?: number;
  /** Whose call it is, if the body doesn't say. */
  key?: string;
}

/**
 * Undoes what the cluster has granted after a call's timeout. A timeout closes the call's connection, so only a replay
 * with the same request id reveals the result. Replaying a call that never arrived would apply it, and could block its
 * key, so a lookup comes first. A lease may still decide the replay, or a saved denial expire. Its answer is then not a
 * duplicate, and must be undone completely.
 */
export class Cleanup {
  readonly #cluster: Cluster;
  readonly #pending: Replay[] = [];
  #isRunning = false;
  #isClosed = false;

  constructor(cluster: Cluster) {
    this.#cluster = cluster;
  }

  add<T>(path: string, body: string, { undo, sendBy = Infinity, key = keyIn(body) }: ReplayOptions<T> = {}): void {
    const until = Math.min(sendBy, performance.now() + MAX_TIMEOUT_MS);
    this.#enqueue({ key, path, body, undo, until, lookupsLeft: MAX_LOOKUPS });
  }

  close(): void {
    this.#isClosed = true;
  }

  #enqueue(replay: Replay): void {
    this.#pending.push(replay);
    if (this.#pending.length > MAX_PENDING) this.#dropOne();
    if (!this.#isRunning) void this.#run();
  }

  /** Drops the last replay of the key that has the most, so that one visitor can't crowd out the others. */
  #dropOne(): void {
    const counts = new Map<string, number>();
    for (const { key } of this.#pending) counts.set(key, (counts.get(key) ?? 0) + 1);
    const most = Math.max(...counts.values());
    this.#pending.splice(this.#pending.findLastIndex(({ key }) => counts.get(key) === most), 1);
  }

  async #enqueueLater(replay: Replay): Promise<void> {
    await sleep(LOOKUP_PAUSE_MS, { keepsAlive: false });
    this.#enqueue(replay);
  }

  async #run(): Promise<void> {
    this.#isRunning = true;
    let hasFailed = true;
    while (this.#pending.length > 0 && !this.#isClosed) {
      if (hasFailed) await sleep(PAUSE_MS, { keepsAlive: false });
      const round = this.#pending.splice(0, MAX_IN_FLIGHT);
      const areDone = await Promise.all(round.map((replay) => this.#try(replay)));
      this.#pending.push(...round.filter((_, i) => !areDone[i]));
      hasFailed = areDone.includes(false);
    }
    this.#isRunning = false;
  }

  /** Reports whether the replay can leave the queue. */
  async #try(replay: Replay): Promise<boolean> {
    const { path, body, undo, until } = replay;
    if (performance.now() >= until) return true;
    if (this.#cluster.health.isOut) return false;
    try {
      if (undo && !(await this.#hasArrived(body, until))) {
        replay.lookupsLeft--;
        if (replay.lookupsLeft > 0) void this.#enqueueLater(replay);
        return true;
      }
      const since = performance.now();
      const answer = await this.#send(path, body, until);
      await undo?.(answer, since).catch(() => {}); // it reports its own errors, and a second undo could refund twice
      return true;
    } catch (error) {
      return !(error as RlstoreError).retryable;
    }
  }

  /**
   * Sends a refund that fails under every policy, and to which no outage fallback applies. A shard checks the request
   * id first, so the error shows if it is known.
   */
  async #hasArrived(body: string, until: number): Promise<boolean> {
    const { policy, key, anonymous, request_id } = JSON.parse(body) as Record<string, unknown>;
    const lookup = JSON.stringify({ policy, key, anonymous, request_id, receipt: FOREIGN_RECEIPT });
    try {
      await this.#send("/v1/refund", lookup, until);
      return false;
    } catch (error) {
      if ((error as RlstoreError).retryable) throw error;
      return (error as RlstoreError).code === "request-id-reused";
    }
  }

  #send(path: string, body: string, until: number): Promise<never> {
    const cluster = this.#cluster;
    return cluster.retry("idempotent", (deadline, sendBy, tries) => {
      if (this.#isClosed) throw closedError();
      return cluster.post<never>({ path, body, timeoutMs: cluster.attemptMs(deadline), sendBy, tries });
    }, until - performance.now());
  }
}
