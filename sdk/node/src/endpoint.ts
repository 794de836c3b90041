import http from "node:http";
import https from "node:https";
import { urlToHttpOptions } from "node:url";
import { fromProblem, NotAppliedError, OutcomeUnknownError, type Problem } from "./errors.js";

export interface ConnectionOptions {
  /** An access token. */
  token?: string;
  /** The CAs to trust for https endpoints, as PEM. By default, those of Node.js. */
  ca?: string | Buffer;
  /** Also send the token to http endpoints on other machines. Use it only if something else encrypts the connection. */
  plainToken?: boolean;
}

/** One attempt at a call. */
export interface Attempt {
  /** POST by default. */
  method?: string;
  path: string;
  body: string;
  timeoutMs: number;
  headers?: http.OutgoingHttpHeaders;
}

// The share of an attempt that the node may use. The rest lets its answer arrive, which may say "not applied".
const NODE_SHARE = 0.8;

/** The connections to one node. Idle ones don't keep the process alive. */
export class Endpoint {
  /** Other endpoints are preferred until this time of `performance.now()`. */
  avoidUntil = 0;

  readonly #url: URL;
  readonly #secure: boolean;
  readonly #agent: http.Agent;
  readonly #headers: http.OutgoingHttpHeaders = { "Content-Type": "application/json" };

  constructor(endpoint: string, { token, ca, plainToken }: ConnectionOptions) {
    if (!/^https?:\/\//.test(endpoint)) throw new TypeError("an endpoint must be a URL such as http://127.0.0.1:8101");
    this.#url = new URL(endpoint);
    this.#secure = this.#url.protocol === "https:";
    const pool = { keepAlive: true, timeout: 30_000 }; // drop idle connections before a node or a NAT does
    this.#agent = this.#secure ? new https.Agent({ ...pool, ca }) : new http.Agent(pool);
    if (!token) return;
    if (!/^[ -~]+$/.test(token.trim())) throw new TypeError("the token must be printable ASCII");
    if (!this.#secure && !plainToken && !/^(localhost|127(\.\d+){3}|\[::1\])$/.test(this.#url.hostname)) {
      throw new TypeError(`the token would reach ${this.#url.origin} unencrypted; use https, or set plainToken`);
    }
    this.#headers.Authorization = `Bearer ${token.trim()}`;
  }

  /** Sends a request once, and returns the JSON of its answer. */
  async post<T>(attempt: Attempt): Promise<T> {
    const { status, text } = await this.#exchange(attempt);
    const json = parseObject(text);
    if (json && status === 200) return json as T;
    if (json && "code" in json && "outcome" in json) throw fromProblem(json as Problem);
    const message = `${this.#url.origin} answered with status ${status}, but not like rlstore; check the endpoint`;
    if (status >= 500) throw new OutcomeUnknownError("unavailable", message, { retryable: true }); // from a proxy
    throw new (status >= 300 ? NotAppliedError : OutcomeUnknownError)("bad-response", message);
  }

  close(): void {
    this.#agent.destroy();
  }

  #exchange(attempt: Attempt): Promise<{ status: number; text: string }> {
    const { method = "POST", path, body, timeoutMs, headers } = attempt;
    return new Promise((resolve, reject) => {
      const request = (this.#secure ? https : http).request({
        ...urlToHttpOptions(this.#url),
        path: this.#url.pathname.replace(/\/$/, "") + path,
        method,
        agent: this.#agent,
        headers: { ...this.#headers, ...headers, "X-Rlstore-Timeout": `${Math.ceil(timeoutMs * NODE_SHARE)}ms` },
      });
      const timer = setTimeout(() => request.destroy(new Error(`no answer within ${timeoutMs} ms`)), timeoutMs);
      let phase: "connecting" | "handshake" | "sent" = "connecting";
      const fail = (cause: NodeJS.ErrnoException) => {
        clearTimeout(timer);
        const badTls = phase === "handshake" && cause.code !== undefined && !/^(ECONNRESET|EPIPE)$/.test(cause.code);
        const Kind = phase === "sent" ? OutcomeUnknownError : NotAppliedError;
        const message = `${this.#url.origin}: ${cause.message || cause.code}`;
        reject(new Kind(badTls ? "tls" : "unavailable", message, { retryable: true, cause }));
      };
      request.on("error", fail);
      request.on("socket", (socket) => {
        if (!socket.connecting) phase = "sent";
        else socket.once("connect", () => (phase = this.#secure ? "handshake" : "sent"));
        if (socket.connecting && this.#secure) socket.once("secureConnect", () => (phase = "sent"));
      });
      request.on("response", (response) => {
        let text = "";
        response.setEncoding("utf8").on("data", (chunk: string) => (text += chunk));
        response.on("error", fail).on("end", () => {
          clearTimeout(timer);
          resolve({ status: response.statusCode ?? 0, text });
        });
      });
      request.end(body);
    });
  }
}

function parseObject(text: string): object | null {
  try {
    const json: unknown = JSON.parse(text);
    return typeof json === "object" ? json : null;
  } catch {
    return null;
  }
}
