import { performance } from "../timers.js";
import type { Clock } from "./clock.js";
import type { Endpoint } from "./endpoint.js";

const PATIENCE_MS = 150; // at least; twice this is about the time after which a cluster replaces an unresponsive leader
const PROBE_TIMEOUT_MS = 1000;
const MAX_PATIENCE_MS = 500; // however slow a node has been, it can answer a probe in this time
export const SLOW_MEMORY_MS = 10_000;
// Behind one address: once this many new connections haven't led to a better node, there is one in each interval.
const RECONNECT_BURST = 4;
const RECONNECT_INTERVAL_MS = 1000;
const SILENT_BURST = 8; // the same for those that get no answer at all, because each may meet the one frozen node

/** What the client knows about a node. The times are those of the {@link Clock}. */
class NodeRecord {
  latencyMs = 0; // a moving average
  answeredAt = -Infinity; // a call or a probe
  servedAt = -Infinity; // it answered a call, or said that it is ready
  leftAt = -Infinity;
  nextProbeAt = -Infinity;
  silentProbes = 0; // on new connections, since the last answer
  slow = { at: -Infinity, ms: 0 }; // the latest answer that took longer than an unresponsive connection is waited for
  failedAt = -Infinity; // a time of `performance.now()`; a node that didn't answer is avoided until it does
}

/**
 * Chooses the endpoint, and tells an unresponsive node from a slow one. It uses the endpoints in a random order,
 * to spread clients, and stays with one while that works.
 *
 * If a request waits and its node has said nothing for a while, the client asks that node whether it is ready. After
 * the same time again, it asks the other nodes. It leaves only if one of them does better, despite that head start. So
 * it stays if the cluster is electing a leader, if all nodes are far away, or if this process or its network is the
 * problem.
 *
 * A single endpoint may be a load balancer, so a probe can't tell anything about another connection. There, a request
 * that is overdue leaves its connection as soon as another one shows a node that is ready.
 */
export class Watch {
  readonly #clock: Clock;
  readonly #records: Map<Endpoint, NodeRecord>;
  #current: Endpoint;
  #reconnectsPaidAt = -Infinity; // a time of `performance.now()`
  #leftSlowNodeAt = -Infinity; // the same

  constructor(endpoints: readonly Endpoint[], clock: Clock) {
    this.#clock = clock;
    const order = shuffled(endpoints);
    this.#records = new Map(order.map((endpoint) => [endpoint, new NodeRecord()]));
    this.#current = order[0]!;
  }

  get current(): Endpoint {
    return this.#current;
  }

  /** Reports whether a request from the time `start` should stop waiting. Ask often, because that sends the probes. */
  shouldLeave(endpoint: Endpoint, start: number, tries: number): boolean {
    const record = this.#recordOf(endpoint);
    if (this.#records.size === 1) return this.#shouldLeaveConnection(endpoint, start, tries);
    const better = start > record.leftAt && this.#findBetter(endpoint, start);
    if (better) {
      record.leftAt = this.#clock.now();
      record.failedAt = performance.now();
      if (endpoint === this.#current) this.#current = better;
    }
    return start <= record.leftAt;
  }

  /** Takes note of the answer to a request from the time `start`. */
  answered(endpoint: Endpoint, start: number): void {
    const record = this.#recordOf(endpoint);
    const now = this.#clock.now();
    record.answeredAt = record.servedAt = now;
    record.failedAt = -Infinity;
    record.silentProbes = 0;
    if (now - start > 2 * PATIENCE_MS) record.slow = { at: now, ms: now - start };
    record.latencyMs += (Math.min(now - start, PROBE_TIMEOUT_MS) - record.latencyMs) / 8;
  }

  /**
   * Behind one address, patience grows with a node that gets slower and slower. So this tries another one, but seldom,
   * because all nodes may be slow.
   */
  answeredLate(): void {
    if (this.#records.size > 1 || performance.now() - this.#leftSlowNodeAt < SLOW_MEMORY_MS) return;
    this.#leftSlowNodeAt = performance.now();
    this.moveOn();
  }

  /** Avoids an endpoint that didn't answer. */
  failed(endpoint: Endpoint): void {
    this.#recordOf(endpoint).failedAt = performance.now();
    if (endpoint === this.#current) this.#switch();
  }

  /** Leaves a node that answers but can't help. Probes show whether the avoided ones are back, so no call has to. */
  moveOn(): void {
    if (this.#records.size === 1) {
      if (!this.#mayReconnect()) return;
      this.#countReconnect();
      return this.#current.reconnect();
    }
    this.#switch();
    for (const [endpoint, { failedAt }] of this.#records) {
      if (failedAt > -Infinity && endpoint !== this.#current) void this.#probe(endpoint);
    }
  }

  #mayReconnect(): boolean {
    return this.#reconnectsPaidAt - performance.now() <= (RECONNECT_BURST - 1) * RECONNECT_INTERVAL_MS;
  }

  #countReconnect(): void {
    const now = performance.now();
    const paidAt = Math.max(this.#reconnectsPaidAt, now) + RECONNECT_INTERVAL_MS;
    this.#reconnectsPaidAt = Math.min(paidAt, now + RECONNECT_BURST * RECONNECT_INTERVAL_MS);
  }

  /** Switches to the next endpoint that isn't avoided, or else to the one that failed longest ago. */
  #switch(): void {
    const endpoints = [...this.#records.keys()];
    const next = endpoints.indexOf(this.#current) + 1;
    const inTurn = [...endpoints.slice(next), ...endpoints.slice(0, next)];
    const failedAt = (endpoint: Endpoint) => this.#recordOf(endpoint).failedAt;
    this.#current = inTurn.reduce((best, each) => (failedAt(each) < failedAt(best) ? each : best));
  }

  /** Each try doubles the patience, so that a shard that is only slow gets to answer. */
  #shouldLeaveConnection(endpoint: Endpoint, start: number, tries: number): boolean {
    const [record, now] = [this.#recordOf(endpoint), this.#clock.now()];
    const slowMs = now - record.slow.at < SLOW_MEMORY_MS ? record.slow.ms : 0;
    const patienceMs = Math.max(PATIENCE_MS, 2 * record.latencyMs, slowMs) * 2 ** tries;
    const overdueAt = start + 2 * patienceMs;
    if (now < overdueAt) return false;
    if (now >= record.nextProbeAt && this.#mayReconnect()) {
      record.nextProbeAt = now + (++record.silentProbes < SILENT_BURST ? PATIENCE_MS / 2 : RECONNECT_INTERVAL_MS);
      endpoint.reconnect(start + patienceMs);
      const note = (isReady: boolean) => {
        this.#countReconnect();
        record.silentProbes = 0;
        if (isReady) record.servedAt = this.#clock.now();
      };
      endpoint.isReady(PROBE_TIMEOUT_MS).then(note, () => {});
    }
    return record.servedAt >= overdueAt;
  }

  #findBetter(endpoint: Endpoint, waitingSince: number): Endpoint | undefined {
    const own = this.#recordOf(endpoint);
    const now = this.#clock.now();
    const patienceMs = Math.min(Math.max(PATIENCE_MS, 2 * own.latencyMs), MAX_PATIENCE_MS);
    const quietSince = Math.max(waitingSince, own.servedAt);
    if (now >= quietSince + patienceMs) void this.#probe(endpoint);
    const overdueAt = quietSince + 2 * patienceMs;
    if (now < overdueAt) return undefined;
    const silent = own.answeredAt <= quietSince; // otherwise it isn't ready, and may be partitioned from its cluster
    for (const [other, record] of this.#records) {
      if ((silent ? record.answeredAt : record.servedAt) >= overdueAt) return other;
    }
    for (const other of this.#records.keys()) void this.#probe(other);
    return undefined;
  }

  async #probe(endpoint: Endpoint): Promise<void> {
    const record = this.#recordOf(endpoint);
    const start = this.#clock.now();
    if (start < record.nextProbeAt) return;
    record.nextProbeAt = Infinity;
    const ready = await endpoint.isReady(PROBE_TIMEOUT_MS).catch(() => undefined);
    record.nextProbeAt = start + PATIENCE_MS;
    if (ready === undefined) return;
    record.answeredAt = this.#clock.now();
    record.failedAt = -Infinity;
    if (ready) record.servedAt = record.answeredAt;
  }

  #recordOf(endpoint: Endpoint): NodeRecord {
    return this.#records.get(endpoint)!;
  }
}

/** One random number decides the whole order, and 0 keeps it. So a test that mocks `Math.random` once can choose it. */
function shuffled<T>(items: readonly T[]): T[] {
  const rest = [...items];
  let random = Math.random();
  return items.map(() => {
    const place = random * rest.length;
    random = place % 1;
    return rest.splice(Math.floor(place), 1)[0]!;
  });
}
