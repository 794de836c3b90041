import { addressKey, toAddressKey } from "./keys.js";

/** Reads `X-Forwarded-For` only on demand, because Next.js tracks access to a request's headers. */
export type ForwardedFor = () => string | readonly string[] | null | undefined;

/** Matches how loopback and private addresses (RFC 1918 and RFC 4193) begin, Istio's ::6, and their keys. */
const INTERNAL = /^(?:::ffff:)?(?:10|127|192\.168|172\.(?:1[6-9]|2\d|3[01]))\.|^f[cd][\da-f]{2}:|^::(?:1|6|\/64)$/;

const TRUST_ADVICE =
  `set "trust proxy" in Express or trustProxy in Fastify to your proxies' network, such as "10.0.0.0/8"`;

/** Warns once if requests are keyed by an internal peer that has forwarded them for other addresses. */
export class ProxyWarning {
  #hasWarned = false;

  /** A cheap filter, so that other keys need neither the address nor the header. */
  concerns(id: unknown): id is string {
    return !this.#hasWarned && typeof id === "string" && INTERNAL.test(id);
  }

  check(id: string, peer: string | null | undefined, forwardedFor: ForwardedFor): void {
    const key = toAddressKey(id);
    if (this.#hasWarned || !key || key !== toAddressKey(peer)) return;
    const hops = String(forwardedFor() ?? "");
    if (!hops || hops.split(",").some((hop) => addressKey(hop.trim()) === key)) return;
    this.#hasWarned = true;
    const message =
      `requests with X-Forwarded-For are keyed by the proxy's address ${key}, so its users share one bucket; ` +
      `${TRUST_ADVICE}, or use clientAddress (see docs/client-ip.md)`;
    process.emitWarning(message, { type: "RlstoreWarning", code: "untrusted-proxy" });
  }
}

/** The address of a request in Express or Fastify, which follows their setting for trusted proxies. */
export const ipOf = (request: { ip?: string }): string | undefined => request.ip;

/** Warns once if requests are keyed by an {@link ipOf} that their senders can choose. */
export class ForgeryWarning {
  #isDue?: boolean; // unknown until the first request

  check(id: unknown, request: { ip?: string }): void {
    this.#isDue ??= trustsEveryone(request);
    if (!this.#isDue || typeof id !== "string") return;
    const key = toAddressKey(id);
    if (!key || key !== toAddressKey(request.ip)) return;
    this.#isDue = false;
    const message =
      "the application trusts every proxy, so anyone can bypass a per-address limit by forging X-Forwarded-For; " +
      `${TRUST_ADVICE} (see docs/client-ip.md)`;
    process.emitWarning(message, { type: "RlstoreWarning", code: "permissive-trust-proxy" });
  }
}

/** Fastify doesn't expose its setting, so this reads the `ip` of a stand-in request with a forged header. */
function trustsEveryone(request: object): boolean {
  const forged = "192.0.2.1";
  const stranger = "198.51.100.1";
  const hops = [forged, ...Array<string>(10).fill(stranger)]; // more than any real count of trusted hops
  const raw = { headers: { "x-forwarded-for": hops.join() }, socket: { remoteAddress: stranger } };
  try {
    return ipOf(Object.create(request, Object.getOwnPropertyDescriptors({ ...raw, raw })) as object) === forged;
  } catch {
    return false; // the application's own getter or trust function needs a real request
  }
}
