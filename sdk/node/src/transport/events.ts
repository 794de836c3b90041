import type { IncomingMessage } from "node:http";
import { unlessAborted } from "../abort.js";
import { RlstoreError } from "../errors.js";
import { performance, sleep } from "../timers.js";
import { ATTEMPT_MS, type Cluster } from "./cluster.js";
import type { Endpoint } from "./endpoint.js";

export interface EventsOptions {
  /** Start with the node's recent events. A node retains the last 1024. */
  past?: boolean;
  /** Ends the stream when it aborts. */
  signal?: AbortSignal;
}

/** A cluster event. Its `type` determines which other fields are set. */
export interface ClusterEvent {
  /** For example `warning`, `policy` or `leader`. After `gap` or `slow`, events may be missing or repeated. */
  type: string;
  at?: Date;
  shard?: number;
  node?: string;
  term?: number;
  policy?: string;
  change?: string;
  override?: string;
  network?: string;
  revision?: number;
  key?: string;
  limitName?: string;
  threshold?: string;
  used?: number;
  limit?: number;
  unit?: string;
}

const IDLE_MS = 45_000; // nodes send a comment every 15 s
const MAX_EVENT_LENGTH = 64 << 10; // events are much shorter
const MIN_PAUSE_MS = 25;
const MAX_PAUSE_MS = 1000;

/** One call of `Client.events`: it opens streams, one after the other, until `signal` aborts. */
export class EventStream {
  readonly #cluster: Cluster;
  readonly #signal: AbortSignal;
  readonly #onError: (error: RlstoreError) => void;
  #endpoint?: Endpoint; // of the last stream
  #lastId = ""; // only that node knows it
  #pauseMs = MIN_PAUSE_MS;

  constructor(cluster: Cluster, signal: AbortSignal, onError: (error: RlstoreError) => void) {
    this.#cluster = cluster;
    this.#signal = signal;
    this.#onError = onError;
  }

  async *follow(past: boolean): AsyncGenerator<ClusterEvent, void> {
    for (let downSince = performance.now(); !this.#signal.aborted; ) {
      const opened = await this.#open(past && !this.#endpoint);
      if (!(opened instanceof RlstoreError)) {
        yield* this.#read(opened.endpoint, opened.response);
        downSince = performance.now();
      } else if (!this.#signal.aborted && performance.now() - downSince >= this.#cluster.timeoutMs) {
        downSince = performance.now();
        this.#onError(opened);
      }
      await unlessAborted(this.#signal, () => sleep(this.#pauseMs)).catch(() => {});
      this.#pauseMs = Math.min(2 * this.#pauseMs, MAX_PAUSE_MS);
    }
  }

  /** Tries each endpoint, starting with the last stream's. It returns an error if a retry may help, or else throws. */
  async #open(past: boolean): Promise<{ endpoint: Endpoint; response: IncomingMessage } | RlstoreError> {
    const errors: RlstoreError[] = [];
    for (const endpoint of this.#cluster.startingWith(this.#endpoint)) {
      const headers = endpoint === this.#endpoint && this.#lastId ? { "Last-Event-ID": this.#lastId } : {};
      const path = past ? "/v1/events?past=true" : "/v1/events";
      try {
        const attempt = { method: "GET", path, body: "", headers, timeoutMs: ATTEMPT_MS, signal: this.#signal };
        return { endpoint, response: await endpoint.stream(attempt) };
      } catch (error) {
        if (!(error instanceof RlstoreError) || error.code === "unauthorized") throw error;
        if (this.#signal.aborted) return error;
        errors.push(error);
      }
    }
    const passing = errors.find((error) => error.retryable && error.code !== "tls");
    if (passing) return passing;
    throw errors[0]!;
  }

  async *#read(endpoint: Endpoint, response: IncomingMessage): AsyncGenerator<ClusterEvent, void> {
    const moved = this.#endpoint !== undefined && this.#endpoint !== endpoint;
    this.#endpoint = endpoint;
    try {
      response.setTimeout(IDLE_MS, () => response.destroy());
      if (moved) {
        this.#lastId = "";
        yield { type: "gap" };
      }
      let [rest, id, data] = ["", "", ""];
      for await (const chunk of response.setEncoding("utf8") as AsyncIterable<string>) {
        this.#pauseMs = MIN_PAUSE_MS; // only now, because a proxy may close each stream immediately
        const lines = (rest + chunk).split(/\r?\n/);
        rest = lines.pop()!;
        for (const line of lines) {
          if (line.startsWith("id:")) id = line.slice("id:".length).trim();
          if (line.startsWith("data:")) data += line.slice("data:".length);
          if (line) continue;
          if (this.#signal.aborted) return;
          if (data) yield toEvent(data);
          this.#lastId = id || this.#lastId; // a stream starts with an id but no data
          [id, data] = ["", ""];
        }
        if (rest.length + data.length > MAX_EVENT_LENGTH) return;
      }
    } catch {
      // The stream has broken. The next one continues after the last whole event.
    } finally {
      response.destroy();
    }
  }
}

function toEvent(json: string): ClusterEvent {
  type Wire = Omit<ClusterEvent, "at"> & { at?: string; limit_name?: string };
  const { at, limit_name: limitName, ...rest } = JSON.parse(json) as Wire;
  const event: ClusterEvent = rest;
  if (at) event.at = new Date(at);
  if (limitName) event.limitName = limitName;
  return event;
}
