import http from "node:http";
import type { IncomingMessage, OutgoingHttpHeaders } from "node:http";
import https from "node:https";
import { urlToHttpOptions } from "node:url";
import { fromProblem, NotAppliedError, OutcomeUnknownError, type Problem, type RlstoreError } from "../errors.js";
import { after, performance } from "../timers.js";
import type { Clock } from "./clock.js";
import { Lookup } from "./lookup.js";
import { adviceFor, Failures, isPlainText, isTlsError } from "./tls.js";

export interface ConnectionOptions {
  /** An access token. */
  token?: string;
  /** The CA certificates to trust for https endpoints, in PEM format. By default, Node.js's CAs are trusted. */
  ca?: string | Buffer;
  /**
   * Allow sending the token to http endpoints on other machines. Use it only if something else encrypts the connection.
   */
  plainToken?: boolean;
}

/** One attempt at a call. */
export interface Attempt {
  /** POST by default. */
  method?: string;
  path: string;
  body: string;
  timeoutMs: number;
  /** The request is not sent after this time of `performance.now()`, for example because its id may be forgotten. */
  sendBy?: number;
  /** How many attempts its call has had before. */
  tries?: number;
  /** The request must not be repeated, so once it is sent, it waits even for an unresponsive node. */
  unsafe?: boolean;
  /** Called while the node is unresponsive in an outage. Reports whether a fallback applies, so it needn't wait. */
  passes?: () => boolean;
  headers?: OutgoingHttpHeaders;
  signal?: AbortSignal;
  /** Gets a node's warnings about an edit that it has applied, if there are any. */
  onWarnings?: (warnings: string[]) => void;
}

interface Answer {
  response: IncomingMessage;
  /** Missing if the response is a stream. */
  text?: string;
}

// The share of an attempt that the node may use. The rest lets its answer arrive, which may say "not applied".
const NODE_SHARE = 0.8;
const WATCH_INTERVAL_MS = 15;
const PING_TIMEOUT_MS = 1000; // like that of an attempt

/** The connections to one address. Idle ones don't keep the process alive. */
export class Endpoint {
  failures: Failures = new Failures();
  readonly #url: URL;
  readonly #target: http.RequestOptions;
  readonly #basePath: string;
  readonly #clock: Clock;
  readonly #secure: boolean;
  readonly #trust: https.AgentOptions;
  readonly #agent: http.Agent;
  readonly #lookup = new Lookup((address, signal) => this.#ping(address, signal));
  readonly #answeredAt = new WeakMap<object, number>(); // by socket, on the clock
  #staleUntil = -Infinity; // a connection whose last answer isn't newer gets no more requests
  #hasAnswered = false; // so its scheme is right
  readonly #routes = new Set<string>(); // on which a node has answered
  #isEmptyGateway = false; // one of them has got a plain 404 since the last answer of a node
  readonly #headers: OutgoingHttpHeaders = { "Content-Type": "application/json" };

  constructor(endpoint: string, { token, ca, plainToken }: ConnectionOptions, clock: Clock) {
    if (!/^https?:\/\//.test(endpoint)) throw new TypeError("an endpoint must be a URL such as http://127.0.0.1:8101");
    this.#url = new URL(endpoint);
    this.#target = urlToHttpOptions(this.#url);
    this.#basePath = this.#url.pathname.replace(/\/$/, "");
    this.#clock = clock;
    this.#secure = this.#url.protocol === "https:";
    this.#trust = ca ? { ca, allowPartialTrustChain: true } : {};
    const pool = { keepAlive: true, timeout: 30_000 }; // drop idle connections before a node or a NAT does
    this.#agent = this.#secure ? new https.Agent({ ...pool, ...this.#trust }) : new http.Agent(pool);
    if (!token) return;
    if (!/^[ -~]+$/.test(token.trim())) throw new TypeError("the token must be printable ASCII");
    if (!this.#secure && !plainToken && !/^(localhost|127(\.\d+){3}|\[::1\])$/.test(this.#url.hostname)) {
      throw new TypeError(`the token would reach ${this.#url.origin} unencrypted; use https, or set plainToken`);
    }
    this.#headers.Authorization = `Bearer ${token.trim()}`;
  }

  /** Sends a request once, and returns the JSON of its answer. While it waits, it keeps asking `shouldLeave`. */
  async post<T>(attempt: Attempt, shouldLeave?: () => boolean): Promise<T> {
    const { response, text = "" } = await this.#exchange(attempt, false, shouldLeave);
    const status = response.statusCode ?? 0;
    const json = parseObject(text);
    const hasResult = json && (status === 200 || (status === 201 && attempt.method === "PUT"));
    const isDeleted = status === 204 && attempt.method === "DELETE";
    if (!hasResult && !isDeleted) throw this.#errorOf(attempt, status, json);
    this.#nodeAnswered(attempt);
    // nock and MSW may lack headersDistinct.
    const warnings = attempt.onWarnings && (response.headersDistinct ?? response.headers)["x-rlstore-warning"];
    if (warnings) attempt.onWarnings?.([warnings].flat());
    return (json ?? undefined) as T;
  }

  /** Asks the node whether it can serve. It throws if there is no answer. */
  async isReady(timeoutMs: number): Promise<boolean> {
    const { response } = await this.#exchange({ method: "GET", path: "/readyz", body: "", timeoutMs }, false);
    return response.statusCode === 200;
  }

  /** Opens a stream of server-sent events. The timeout ends when it begins. */
  async stream(attempt: Attempt): Promise<IncomingMessage> {
    const { response, text } = await this.#exchange(attempt, true);
    if (text !== undefined) throw this.#errorOf(attempt, response.statusCode ?? 0, parseObject(text));
    this.#nodeAnswered(attempt);
    return response;
  }

  /** Gives up the connections that haven't answered since a time of the clock, and prefers the name's next address. */
  reconnect(since: number = this.#clock.now()): void {
    this.#staleUntil = Math.max(this.#staleUntil, since);
    this.#lookup.rotate();
  }

  close(): void {
    this.#agent.destroy();
  }

  /** Sends HTTP's request that does nothing, without the token. A failed TLS handshake counts as an answer. */
  #ping(address: string, signal: AbortSignal): Promise<Error | undefined> {
    return new Promise((resolve) => {
      const { port, host } = this.#url;
      const options = { host: address, port, method: "OPTIONS", path: "*", headers: { Host: host }, signal };
      const request = (this.#secure ? https : http).request({ ...options, ...this.#trust, agent: false });
      const stopExpiry = this.#clock.after(PING_TIMEOUT_MS, () => request.destroy(new Error("no address answers")));
      let isConnected = false;
      request.on("socket", (socket) => socket.once("connect", () => (isConnected = true)));
      request.on("error", (error) => resolve(isTlsError(error, this.#secure && isConnected) ? undefined : error));
      request.on("response", () => resolve(undefined));
      request.on("close", stopExpiry);
      request.end();
    });
  }

  #nodeAnswered(attempt: Attempt): void {
    this.#routes.add(routeOf(attempt));
    this.#isEmptyGateway = false;
  }

  #errorOf(attempt: Attempt, status: number, json: object | null): RlstoreError {
    if (json && "code" in json && "outcome" in json) {
      this.#nodeAnswered(attempt);
      return fromProblem(json as Problem);
    }
    if (status === 404 && (this.#isEmptyGateway || this.#routes.has(routeOf(attempt)))) {
      this.#isEmptyGateway = true;
      const message = `${this.#url.origin} answered with status 404; the gateway seems to have no healthy node`;
      return new NotAppliedError("unavailable", message, { retryable: true });
    }
    const message = `${this.#url.origin} returned a non-rlstore response with status ${status}; check the endpoint`;
    if (status >= 500) return new OutcomeUnknownError("unavailable", message, { retryable: true }); // from a proxy
    if (status === 403 || status === 404) return new UnroutedError("bad-response", message);
    return new (status >= 300 ? NotAppliedError : OutcomeUnknownError)("bad-response", message);
  }

  #exchange(attempt: Attempt, wantsStream: boolean, shouldLeave?: () => boolean): Promise<Answer> {
    const { method = "POST", path, body, timeoutMs, sendBy = Infinity, unsafe, headers, signal } = attempt;
    const nodeTimeout = wantsStream ? undefined : { "X-Rlstore-Timeout": `${Math.ceil(timeoutMs * NODE_SHARE)}ms` };
    for (const socket of this.#staleUntil > -Infinity ? Object.values(this.#agent.freeSockets).flat() : []) {
      if (socket && (this.#answeredAt.get(socket) ?? 0) <= this.#staleUntil) socket.destroy();
    }
    const { protocol, hostname, port, auth } = this.#target;
    return new Promise((resolve, reject) => {
      const request: http.ClientRequest = (this.#secure ? https : http).request({
        protocol,
        hostname,
        port,
        auth,
        path: this.#basePath + path,
        method,
        agent: this.#agent,
        lookup: this.#lookup.forAttempt(() => request.destroyed),
        headers: { ...this.#headers, ...headers, ...nodeTimeout },
        signal,
      });
      const expire = () => request.destroy(new Error(`no answer within ${timeoutMs} ms`));
      const stopExpiry = this.#clock.after(timeoutMs, expire);
      let phase: "connecting" | "handshake" | "sent" = "connecting";
      const watch = () => {
        const mustStay = unsafe && phase === "sent";
        if (shouldLeave?.() && !mustStay) request.destroy(new Error("the node is unresponsive"));
        else stopWatching = after(WATCH_INTERVAL_MS, watch);
      };
      let stopWatching = shouldLeave && after(WATCH_INTERVAL_MS, watch);
      const stopTimers = () => {
        stopExpiry();
        stopWatching?.();
      };
      const fail = (cause: NodeJS.ErrnoException) => {
        stopTimers();
        const isFallback = this.#hasAnswered && isPlainText(cause.message); // a load balancer's error page
        const badTls = !isFallback && isTlsError(cause, phase === "handshake");
        if (badTls || isFallback) this.#lookup.rotate();
        else this.#lookup.doubt();
        const Kind = phase === "sent" && !badTls ? OutcomeUnknownError : NotAppliedError;
        const advice = badTls ? `; ${adviceFor(cause)}` : "";
        const message = `${this.#url.origin}: ${cause.message.trim() || cause.code}${advice}`;
        const error = new Kind(badTls ? "tls" : "unavailable", message, { retryable: true, cause });
        this.failures.add(error, cause);
        reject(error);
      };
      request.on("error", fail);
      const send = () => {
        const late = performance.now() > sendBy;
        phase = late ? "connecting" : "sent";
        if (late) request.destroy(new Error("the request was not sent before its deadline"));
        else request.end(body);
      };
      request.on("socket", (socket) => {
        // nock and MSW substitute a socket that connects only once it has the whole request.
        const isOurs = () => Object.values(this.#agent.sockets).flat().includes(socket);
        if (!socket.connecting || !isOurs()) send();
        else if (!this.#secure) socket.once("connect", send);
        else socket.once("connect", () => (phase = "handshake")).once("secureConnect", send);
      });
      request.on("response", (response) => {
        response.on("error", fail);
        this.failures = new Failures();
        this.#hasAnswered = true;
        if (wantsStream && response.statusCode === 200 && response.headers["content-type"]?.includes("event-stream")) {
          stopTimers();
          return resolve({ response });
        }
        this.#answeredAt.set(response.socket, this.#clock.now());
        let text = "";
        response.setEncoding("utf8").on("data", (chunk: string) => (text += chunk));
        response.on("end", () => {
          stopTimers();
          resolve({ response, text });
        });
      });
    });
  }
}

/** A gateway has refused a request's path. */
export class UnroutedError extends NotAppliedError {}

/** Returns the segment after /v1/. The rest may contain any number of names. */
function routeOf({ path }: Attempt): string {
  return path.split(/[/?]/, 3)[2] ?? "";
}

export function parseObject(text: string): object | null {
  try {
    const json: unknown = JSON.parse(text);
    return typeof json === "object" ? json : null;
  } catch {
    return null;
  }
}
