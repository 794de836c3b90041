import { isUtf8 } from "node:buffer";
import { createHash } from "node:crypto";
import { BlockList, isIP, isIPv4, isIPv6, type Server, type Socket } from "node:net";
import { inspect } from "node:util";

/**
 * Derives a key from a secret, such as an API key, so that the secret is never sent to the cluster. It returns the
 * first 32 hex digits of the SHA-256 hash, as the Go client and `/v1/check` do. All spellings of a leading `Bearer ` or
 * `Basic ` give the same key. A missing or empty secret is returned unchanged.
 */
export function hashed(secret: string): string;
export function hashed(secret: string | null | undefined): string | null | undefined;
export function hashed(secret: string | null | undefined): string | null | undefined {
  return secret && createHash("sha256").update(withUsualScheme(secret)).digest("hex").slice(0, 32);
}

function withUsualScheme(secret: string): string {
  if (typeof secret !== "string") return secret; // JavaScript callers may pass bytes
  return secret.replace(/^bearer[ \t]+/i, "Bearer ").replace(/^basic[ \t]+/i, "Basic ");
}

/**
 * Returns the key for an IP address, with or without a port, or undefined if the input isn't an IP address. For IPv6,
 * the key is the /64 network, such as `2001:db8:0:1::/64`, because a caller usually owns all addresses in it.
 */
export function addressKey(address: string | null | undefined): string | undefined {
  const ip = bareAddress(address);
  if (isIPv4(ip)) return ip;
  if (!isIPv6(ip)) return undefined;
  const [head = [], tail = []] = shortest(ip).split("::").map((part) => (part ? part.split(":") : []));
  const groups = [...head, ...Array<string>(8 - head.length - tail.length).fill("0"), ...tail];
  if (groups.slice(0, 6).join(":") === "0:0:0:0:0:ffff") {
    return groups.slice(6).map((hex) => parseInt(hex, 16)).flatMap((n) => [n >> 8, n & 255]).join(".");
  }
  return `${shortest(`${groups.slice(0, 4).join(":")}::`)}/64`;
}

/**
 * Returns the {@link addressKey} of a caller who may be behind proxies. It reads `X-Forwarded-For` from right to left,
 * and stops at the first address that is not a trusted proxy, because callers can forge the rest.
 *
 * @param peer The request's socket, or else its peer's address. A Unix socket, or an address that isn't an IP address,
 * counts as a trusted proxy. Prefer the socket, because a TCP peer's address also disappears when it disconnects.
 * @param trusted The networks of your proxies, such as `["10.0.0.0/8"]`. Without a peer, the header counts only if you
 * pass this; `[]` then stands for a single proxy.
 */
export function clientAddress(
  peer: Connection | string | null | undefined,
  forwardedFor: string | readonly string[] | null | undefined,
  trusted?: string | readonly string[],
): string | undefined {
  if (peer && typeof peer === "object") {
    const address = isUnixSocket(peer) ? "" : peer.remoteAddress;
    return address === undefined ? undefined : clientAddress(address, forwardedFor, trusted);
  }
  if (typeof peer !== "string" && !trusted) return undefined;
  const proxies = new BlockList();
  for (const network of [trusted ?? []].flat()) {
    const [, ip = "", bits = isIPv4(ip) ? 32 : 128] = /^([^/]+)(?:\/(\d+))?$/.exec(network) ?? [];
    if (!isIP(ip)) throw new TypeError(`a trusted proxy must be a network such as 10.0.0.0/8, not "${network}"`);
    proxies.addSubnet(ip, Number(bits), familyOf(ip));
  }
  let address = bareAddress(peer);
  for (const entry of String(forwardedFor ?? "").split(",").reverse()) {
    const hop = bareAddress(entry.trim());
    const isProxy = !isIP(address) || proxies.check(address, familyOf(address));
    if (!isProxy || !isIP(hop)) break;
    address = hop;
  }
  return addressKey(address);
}

export interface Connection extends Partial<Pick<Socket, "remoteAddress" | "localPort" | "destroyed">> {
  server?: Server | null;
}

/** A server on a Unix socket has a path as its address, or none if it has inherited the socket, as from systemd. */
export function isUnixSocket({ server, remoteAddress }: Connection = {}): boolean {
  if (remoteAddress || !server?.address) return false;
  const address = server.address();
  return typeof address === "string" || (address === null && server.listening);
}

/** Reports whether a TCP peer has disconnected before its address was read. After a reset, only the port remains. */
export function hasLostPeer(socket: Connection = {}): boolean {
  return !socket.remoteAddress && !isUnixSocket(socket) && Boolean(socket.destroyed || socket.localPort);
}

/** Like {@link addressKey}, but also accepts the IPv6 network that {@link clientAddress} returns. */
export function toAddressKey(address: string | null | undefined): string | undefined {
  return addressKey(address?.replace(/::\/64$/, "::"));
}

const familyOf = (ip: string) => (isIPv4(ip) ? "ipv4" : "ipv6");

/** Removes brackets, a port and a zone. */
function bareAddress(address: string | null | undefined): string {
  return (address ?? "").replace(/^\[(.*)\](?::\d+)?$|^([\d.]+):\d+$/, "$1$2").replace(/%.*/, "");
}

/** An id from a framework or database. An object, such as a UUID or an ObjectId, must have a `toString` method. */
export type Id = string | number | bigint | Uint8Array | { toString(): string };

/** Returns an id as text, or undefined if it is none. Bytes that aren't text, as in a binary UUID, become hex. */
export function idToKey(id: unknown): string | undefined {
  if (typeof id === "string") return id;
  // Several users may round to one unsafe number.
  if (typeof id === "bigint" || Number.isSafeInteger(id)) return String(id);
  if (id instanceof Uint8Array) {
    const bytes = Buffer.from(id);
    return bytes.toString(isUtf8(bytes) && !NOT_IN_KEYS.test(bytes.toString()) ? "utf8" : "hex");
  }
  const text = typeof id === "object" && !Array.isArray(id) ? (id as Id | null)?.toString?.() : undefined;
  return text && /^[\w-]+$/.test(text) ? text : undefined; // not "[object Object]", a date or a whole document
}

// Cc is the control characters, and Cs is halves of surrogate pairs, which only UTF-16 keeps apart.
const NOT_IN_KEYS = /[\p{Cc}\p{Cs}]/u;

export function isValidKey(text: string): boolean {
  return text !== "" && Buffer.byteLength(text) <= 512 && !NOT_IN_KEYS.test(text);
}

/** Turns any value into a valid key. A valid key stays as it is, and text that a node would reject is hashed. */
export function toKey(value: unknown): string {
  const text = describe(value);
  if (isValidKey(text)) return text;
  return `sha256:${createHash("sha256").update(text, "utf16le").digest("hex")}`;
}

/** Returns a value as text. An object becomes its content, because `String` would give all plain objects one key. */
function describe(value: unknown): string {
  // eslint-disable-next-line @typescript-eslint/no-base-to-string -- it is no object
  if (typeof value !== "object") return String(value);
  try {
    return JSON.stringify(value) ?? "";
  } catch {
    return inspect(value, { depth: null, maxArrayLength: null, maxStringLength: null }); // it has a cycle or a bigint
  }
}

/** Returns the canonical form of an IPv6 address, which has only hex groups. */
function shortest(ipv6: string): string {
  return new URL(`http://[${ipv6}]`).hostname.slice(1, -1);
}
