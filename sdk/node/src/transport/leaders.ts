import { performance } from "../timers.js";
import type { Endpoint } from "./endpoint.js";
import { slotOf } from "./slot.js";

// A survey asks each endpoint which slots it leads. It needs both, so that it adds little to the load of the takes.
const SURVEY_TAKES = 100; // since the last survey
const SURVEY_INTERVAL_MS = 30_000;
const SURVEY_TIMEOUT_MS = 1000;
const MAX_POLICIES = 10_000; // as many as a cluster can have

/** What decides where a take should go. */
export interface Target {
  policy: string;
  key: string;
}

/** The slots `from` to `to`, inclusive. */
interface SlotRange {
  from: number;
  to: number;
  shard: number;
}

interface WireCluster {
  node_id: string;
  shards: { id: number; leader: string | null }[];
  slot_map: { ranges: SlotRange[] };
}

/**
 * Knows which endpoint leads the shard of a key. A take that goes there saves a round trip. This is only a hint,
 * because any node forwards a take.
 *
 * It is for strict policies alone. With others, a node decides from its memory, so all calls must go to the same one.
 */
export class Leaders {
  readonly #endpoints: readonly Endpoint[];
  readonly #slots = new Map<Endpoint, SlotRange[]>();
  readonly #isStrict = new Map<string, boolean>(); // by policy: whether all its decisions have been
  #takes = 0;
  #surveyedAt = -Infinity; // a time of `performance.now()`

  constructor(endpoints: readonly Endpoint[]) {
    this.#endpoints = endpoints;
  }

  /** Returns the endpoint for a take, if one has said that it leads the key's shard. */
  find({ policy, key }: Target): Endpoint | undefined {
    if (this.#endpoints.length === 1 || !this.#isStrict.get(policy)) return undefined;
    this.#surveyIfDue();
    const slot = slotOf(key);
    const hasSlot = ({ from, to }: SlotRange) => from <= slot && slot <= to;
    return this.#endpoints.find((endpoint) => this.#slots.get(endpoint)?.some(hasSlot));
  }

  /** Takes note of the mode in a decision. */
  noteMode(policy: string, mode?: string): void {
    const wasStrict = this.#isStrict.get(policy);
    if (wasStrict === undefined && this.#isStrict.size >= MAX_POLICIES) return;
    this.#isStrict.set(policy, mode === "strict" && wasStrict !== false);
  }

  /** Stops preferring a node that has failed, until the next survey. */
  forget(endpoint: Endpoint): void {
    this.#slots.delete(endpoint);
  }

  #surveyIfDue(): void {
    this.#takes++;
    if (this.#takes < SURVEY_TAKES || performance.now() - this.#surveyedAt < SURVEY_INTERVAL_MS) return;
    this.#takes = 0;
    this.#surveyedAt = performance.now();
    for (const endpoint of this.#endpoints) this.#ask(endpoint).catch(() => this.forget(endpoint)); // an edge can't say
  }

  async #ask(endpoint: Endpoint): Promise<void> {
    const request = { method: "GET", path: "/v1/cluster", body: "", timeoutMs: SURVEY_TIMEOUT_MS };
    const cluster = await endpoint.post<WireCluster>(request);
    const shards = cluster.shards.filter((shard) => shard.leader === cluster.node_id).map((shard) => shard.id);
    this.#slots.set(endpoint, cluster.slot_map.ranges.filter((range) => shards.includes(range.shard)));
  }
}
