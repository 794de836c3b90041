import type { RlstoreError } from "../errors.js";
import { performance } from "../timers.js";

const MEMORY_MS = 10_000; // outlasts an attempt at a frozen node, which may share its address with the others
const ATTEMPTS_AT_ONE_ADDRESS = 6; // it may be a load balancer with one bad node

const CONNECTION_ERRORS = /^(ECONNRESET|EPIPE|ETIMEDOUT|E(HOST|NET)UNREACH|ABORT_ERR)$/;
const REFUSES_CLIENT = /alert [a-z ]*(certificate|unknown ca)/;

/** Reports whether an error comes from TLS. TLS 1.3 misses a client certificate only after the handshake. */
export function isTlsError({ code, message }: NodeJS.ErrnoException, inHandshake: boolean): boolean {
  return inHandshake ? code !== undefined && !CONNECTION_ERRORS.test(code) : REFUSES_CLIENT.test(message);
}

export function isPlainText(message: string): boolean {
  return /wrong version number|packet length too long|record layer failure/.test(message);
}

export function adviceFor({ message }: Error): string {
  if (isPlainText(message)) return "it speaks http, so correct the endpoint";
  if (REFUSES_CLIENT.test(message) || message.includes("alert handshake failure")) {
    return "it seems to require a client certificate, so use a node's HTTP port";
  }
  return "check its certificate, and pass the cluster's CA as ca";
}

/** What an endpoint's connections have met since its last answer. */
export class Failures {
  /** The latest connection was refused. */
  isClosed = false;
  #tls?: { error: RlstoreError; at: number };

  get tlsError(): RlstoreError | undefined {
    return this.#tls && performance.now() - this.#tls.at < MEMORY_MS ? this.#tls.error : undefined;
  }

  add(error: RlstoreError, cause: NodeJS.ErrnoException): void {
    this.isClosed = cause.code === "ECONNREFUSED";
    if (error.code === "tls") this.#tls = { error, at: performance.now() };
  }
}

/** Returns a TLS error if more endpoints have one than are unresponsive, or as many as are closed. */
export function tlsMistake(endpoints: readonly { failures: Failures }[]): RlstoreError | undefined {
  const errors = endpoints.flatMap(({ failures }) => failures.tlsError ?? []);
  const others = endpoints.filter(({ failures }) => !failures.tlsError);
  const winsTie = errors.length === others.length && others.every(({ failures }) => failures.isClosed);
  return errors.length > others.length || winsTie ? errors[0] : undefined;
}

/** Returns after how many attempts a call may stop looking for a node without the mistake. */
export function enoughAttempts(endpoints: number): number {
  return endpoints === 1 ? ATTEMPTS_AT_ONE_ADDRESS : endpoints;
}
