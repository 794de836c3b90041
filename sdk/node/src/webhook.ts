import { createHmac, timingSafeEqual } from "node:crypto";
import { WebhookError } from "./errors.js";
import { parseObject } from "./transport/endpoint.js";

/** A notification that a key's usage has reached one of its limit's `warn_at` thresholds. */
export interface LimitWarning {
  /** Use this to deduplicate: a warning may be delivered more than once, always with the same id. */
  id: string;
  /** When the key reached the threshold. */
  at: Date;
  policy: string;
  /** Empty if the limit belongs to a pool. */
  key: string;
  limitName: string;
  /** The threshold that was reached, such as `"80%"`. */
  threshold: string;
  used: number;
  limit: number;
  unit?: string;
}

/** Request headers from Node.js, Express, Fastify or a `Request`. */
export type WebhookHeaders = Record<string, string | string[] | undefined> | Iterable<[string, string]>;

interface WireWebhook {
  type?: string;
  timestamp: string;
  data?: Omit<LimitWarning, "id" | "at" | "limitName"> & { limit_name: string };
}

const TOLERANCE_S = 300; // a recorded request can't be replayed later than this

/**
 * Verifies a webhook's signature and returns the warning that it carries. Call it first in your webhook handler.
 * `secret` is the content of the nodes' secret file, and `body` must be the raw body, exactly as it was sent.
 *
 * @throws {WebhookError} if the request is not a warning that was signed with that secret in the last five minutes.
 */
export function verifyWebhook(secret: string, headers: WebhookHeaders, body: string | Uint8Array = ""): LimitWarning {
  const keys = parseSecrets(secret);
  if (typeof body !== "string" && !ArrayBuffer.isView(body)) {
    throw new TypeError("the body must be the raw text or bytes; in Express, use express.raw() before express.json()");
  }
  const [id, sentAt] = [header(headers, "webhook-id"), header(headers, "webhook-timestamp")];
  const signatures = header(headers, "webhook-signature").split(" ").map((text) => Buffer.from(text));
  const signedWith = (key: Buffer) => {
    const mac = createHmac("sha256", key).update(`${id}.${sentAt}.`).update(body);
    const right = Buffer.from(`v1,${mac.digest("base64")}`);
    return signatures.some((each) => each.length === right.length && timingSafeEqual(each, right));
  };
  if (!keys.some(signedWith)) throw new WebhookError("the signature is wrong; check the secret, and pass the raw body");
  if (!(Math.abs(Date.now() / 1000 - Number(sentAt)) <= TOLERANCE_S)) {
    throw new WebhookError("the timestamp is more than five minutes from now; check the clocks");
  }
  const wire = parseObject(Buffer.from(body).toString()) as WireWebhook | null;
  if (wire?.type !== "limit.warning" || !wire.data) throw new WebhookError("the body is not a warning from rlstore");
  const { limit_name: limitName, ...rest } = wire.data;
  return { id, at: new Date(wire.timestamp), limitName, ...rest };
}

function parseSecrets(text: string): Buffer[] {
  return String(text).trim().split(/\s+/).map((line) => {
    const encoded = /^whsec_([A-Za-z0-9+/]{2,})=*$/.exec(line)?.[1];
    if (!encoded) throw new TypeError("the webhook secret must be whsec_ followed by base64");
    return Buffer.from(encoded, "base64");
  });
}

function header(headers: WebhookHeaders, name: string): string {
  for (const [each, value] of Symbol.iterator in headers ? headers : Object.entries(headers)) {
    if (value && each.toLowerCase() === name) return String(value);
  }
  throw new WebhookError(`the request has no ${name} header`);
}
