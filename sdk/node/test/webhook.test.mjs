import assert from "node:assert/strict";
import { createHmac } from "node:crypto";
import { test } from "node:test";
import { verifyWebhook, WebhookError } from "../dist/index.js";

const secretOf = (key) => `whsec_${btoa(key)}\n`;
const data = { policy: "api", key: "café", threshold: "80%", used: 800, limit: 1000 };
const timestamp = "2026-12-27T10:00:00.123456789Z";
const body = JSON.stringify({ type: "limit.warning", timestamp, data: { ...data, limit_name: "month" } });

function signed(body, ageS = 0) {
  const at = String(Math.floor(Date.now() / 1000) - ageS);
  const sign = (key) => `v1,${createHmac("sha256", key).update(`msg_1.${at}.${body}`).digest("base64")}`;
  return { "Webhook-Id": "msg_1", "webhook-timestamp": at, "webhook-signature": `${sign("older")} ${sign("new")}` };
}

test("a webhook passes with any of its secrets", () => {
  const warning = { id: "msg_1", at: new Date(timestamp), limitName: "month", ...data };
  assert.deepEqual(verifyWebhook(secretOf("older"), signed(body), body), warning);
  const both = secretOf("next") + secretOf("new");
  assert.deepEqual(verifyWebhook(both, new Headers(signed(body)), Buffer.from(body)), warning);
});

test("a changed, old or foreign webhook is refused", () => {
  for (const [headers, text, message] of [
    [signed(body), body.replace("800", "801"), /signature/],
    [signed(body), undefined, /signature/],
    [{ ...signed(body), "Webhook-Id": "msg_2" }, body, /signature/],
    [{ ...signed(body), "webhook-signature": "v1,é" }, body, /signature/],
    [{}, body, /no webhook-id/],
    [signed(body, 400), body, /timestamp/],
    [signed(body, -900), body, /timestamp/],
    [signed("{"), "{", /not a warning/],
  ]) {
    assert.throws(() => verifyWebhook(secretOf("new"), headers, text), { name: "WebhookError", message });
  }
  assert.throws(() => verifyWebhook(secretOf("other"), signed(body), body), WebhookError);
  assert.throws(() => verifyWebhook(secretOf("new"), signed(body), JSON.parse(body)), /express.raw/);
  for (const bad of [undefined, "", "whsec_"]) assert.throws(() => verifyWebhook(bad, signed(body), body), TypeError);
});
