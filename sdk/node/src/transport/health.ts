import { performance, sleep } from "../timers.js";
import type { Clock } from "./clock.js";
import type { Endpoint } from "./endpoint.js";

const PROBE_TIMEOUT_MS = 1000;
const VERDICT_MS = 500; // a node that is unresponsive for this long isn't ready, but a late answer still counts
const PAUSE_MS = 250; // between rounds of probes; the process may exit in it
const EVIDENCE_MS = 2500; // longer than two rounds; older evidence means that this process was frozen

/** What the client has seen since a node was last ready. */
interface Trouble {
  /** A call has used up its time. */
  timedOut: boolean;
  /** When the latest round began in which no node was ready, as a time of `performance.now()`. */
  unreadyAt: number;
  reported: boolean;
}

/**
 * Knows whether the cluster is out: a call has timed out, and no node is ready. Calls then don't wait for it. Only
 * probes decide that, because an end user might cause a timeout, but can't stop a node from being ready.
 */
export class Health {
  readonly #endpoints: readonly Endpoint[];
  readonly #clock: Clock;
  readonly #answering = new Set<Endpoint>();
  #trouble?: Trouble;
  #since?: number; // the first timeout, on the clock
  #unansweredSince?: number; // as a time of performance.now(); a node that is ready doesn't end it
  #awaitsRestore = false;
  #probing = false;
  #closed = false;

  constructor(endpoints: readonly Endpoint[], clock: Clock) {
    this.#endpoints = endpoints;
    this.#clock = clock;
  }

  get isOut(): boolean {
    const trouble = this.#trouble;
    return trouble !== undefined && trouble.timedOut && performance.now() - trouble.unreadyAt < EVIDENCE_MS;
  }

  /** The nodes that answer although they aren't ready. They decide takes by the policy's `on_unavailable`. */
  get answering(): ReadonlySet<Endpoint> {
    return this.#answering;
  }

  /** How long ago the first call timed out. */
  get durationMs(): number {
    if (this.#awaitsRestore) return performance.now() - this.#unansweredSince!; // the clock stands still between calls
    return this.#since === undefined ? 0 : this.#clock.now() - this.#since;
  }

  /** Probes the nodes until one is ready. Call it while a call is slow, to know the result when that times out. */
  suspect(): Trouble {
    const trouble = (this.#trouble ??= { timedOut: false, unreadyAt: -Infinity, reported: false });
    if (!this.#probing) void this.#probeUntilReady();
    return trouble;
  }

  timedOut(): void {
    this.#since ??= this.#clock.now();
    this.#unansweredSince ??= performance.now();
    this.suspect().timedOut = true;
    this.#reportStart();
  }

  /** The nodes are back without their data, so the outage goes on for `on_unavailable_for`. */
  awaitRestore(): void {
    this.#unansweredSince ??= performance.now();
    this.#awaitsRestore = true;
  }

  /** A node has answered a call. It may have done that without a majority, so this ends only a suspicion. */
  answered(): void {
    this.#unansweredSince = undefined;
    this.#awaitsRestore = false;
    if (!this.#trouble?.timedOut) this.#trouble = undefined;
  }

  /** A shard has decided a take. */
  served(): void {
    this.#since = undefined;
    this.#end();
  }

  close(): void {
    this.#closed = true;
    this.#trouble = undefined;
  }

  async #probeUntilReady(): Promise<void> {
    this.#probing = true;
    this.#clock.acquire();
    while (this.#trouble && !this.#closed) {
      const [trouble, start] = [this.#trouble, performance.now()];
      const conclude = () => {
        trouble.unreadyAt = start;
        this.#reportStart();
      };
      const cancel = this.#clock.after(VERDICT_MS, conclude);
      await Promise.all(this.#endpoints.map((endpoint) => this.#probe(endpoint)));
      cancel();
      conclude();
      await sleep(PAUSE_MS, { keepsAlive: false });
    }
    this.#answering.clear();
    this.#clock.release();
    this.#probing = false;
  }

  async #probe(endpoint: Endpoint): Promise<void> {
    try {
      if (await endpoint.isReady(PROBE_TIMEOUT_MS)) this.#end();
      this.#answering.add(endpoint);
    } catch {
      this.#answering.delete(endpoint);
    }
  }

  #reportStart(): void {
    if (!this.#trouble || this.#trouble.reported || !this.isOut) return;
    this.#trouble.reported = true;
    warn("outage", "no node is ready; calls don't wait for the rlstore cluster until one recovers");
  }

  #end(): void {
    if (this.#trouble?.reported) {
      warn("outage-over", "rlstore is available again");
      this.#since = undefined;
    }
    this.#trouble = undefined;
  }
}

function warn(code: string, message: string): void {
  process.emitWarning(message, { type: "RlstoreWarning", code });
}
