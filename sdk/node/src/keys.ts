import { createHash } from "node:crypto";
import { isIPv4, isIPv6 } from "node:net";

/**
 * Keeps a secret, such as an API key, out of the store. It returns the first 32 hex digits of its SHA-256 hash, like
 * the Go client and `/v1/check`, and leaves a missing or empty secret as it is.
 */
export function hashed(secret: string): string;
export function hashed(secret: string | null | undefined): string | null | undefined;
export function hashed(secret: string | null | undefined): string | null | undefined {
  return secret && createHash("sha256").update(secret).digest("hex").slice(0, 32);
}

/**
 * Returns the key for an IP address, which may have a port, or undefined if it is none. For IPv6, that is the /64
 * network, such as `2001:db8:0:1::/64`, because a caller usually owns all addresses in it.
 */
export function addressKey(address: string | null | undefined): string | undefined {
  const ip = (address ?? "").replace(/^\[(.*)\](?::\d+)?$|^([\d.]+):\d+$/, "$1$2").replace(/%.*/, "");
  if (isIPv4(ip)) return ip;
  if (!isIPv6(ip)) return undefined;
  const [head = [], tail = []] = shortest(ip).split("::").map((part) => (part ? part.split(":") : []));
  const groups = [...head, ...Array<string>(8 - head.length - tail.length).fill("0"), ...tail];
  if (groups.slice(0, 6).join(":") === "0:0:0:0:0:ffff") {
    return groups.slice(6).map((hex) => parseInt(hex, 16)).flatMap((n) => [n >> 8, n & 255]).join(".");
  }
  return `${shortest(`${groups.slice(0, 4).join(":")}::`)}/64`;
}

/** Returns the canonical form of an IPv6 address, which has only hex groups. */
function shortest(ipv6: string): string {
  return new URL(`http://[${ipv6}]`).hostname.slice(1, -1);
}
