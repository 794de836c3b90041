// An API that sells the answers of a language model. All plans, credits and counts are in rlstore, so you can run any
// number of these servers. See README.md to try it.
import express from "express";
import { Client, DeniedError, hashed, RlstoreError, verifyWebhook } from "rlstore";
import { sync } from "./sync.mts";

const {
  RLSTORE_ENDPOINTS = "http://127.0.0.1:8101,http://127.0.0.1:8102,http://127.0.0.1:8103",
  RLSTORE_TOKEN, WEBHOOK_SECRET, BILLING_SECRET, PORT = 8080,
} = process.env;
if (!WEBHOOK_SECRET || !BILLING_SECRET) throw new Error("set WEBHOOK_SECRET and BILLING_SECRET; see README.md");

const MAX_ANSWER = 100; // tokens
const CENTS_PER_TOKEN = 2; // of overage

// Replace these with your sign-in, your model, your mail service and Stripe's client. Each character is a token.
const usersByApiKey = new Map([
  ["ann-secret", { org: "acme", team: "red", name: "ann" }],
  ["bob-secret", { org: "acme", team: "red", name: "bob" }],
  ["eve-secret", { org: "acme", team: "blue", name: "eve" }],
]);
const askModel = async (prompt) => prompt.toUpperCase().slice(0, MAX_ANSWER);
const sendEmail = async ({ to, text, idempotencyKey }) => console.log(`email ${idempotencyKey} to ${to}: ${text}`);
const subscriptions = new Map();
const stripe = { subscriptions: { list: ({ customer }) => subscriptions.get(customer) ?? [] } };

const client = new Client({ endpoints: RLSTORE_ENDPOINTS.split(","), token: RLSTORE_TOKEN, timeoutMs: 20_000 });
const plans = { price_starter: "starter", price_pro: "pro", price_scale: "scale", price_metered: "metered" };
const billing = { client, stripe, policies: ["org"], plans };
const app = express();

// All keys of an organization have the same {tag}, so that one request can charge them together.
const keyOf = (org, name = "") => `{${org}}${name}`;

function signIn(request, response, next) {
  const user = usersByApiKey.get(request.get("X-Api-Key"));
  if (!user) return response.status(401).json({ error: "unknown API key" });
  const also = [{ policy: "team", key: keyOf(user.org, user.team) }, { policy: "org", key: keyOf(user.org) }];
  request.user = { ...user, key: keyOf(user.org, user.name), also };
  next();
}

// Reserve the highest possible cost in all three budgets, then commit the real cost. If the model fails, it's free.
app.post("/ask", signIn, express.json(), async ({ user, body }, response) => {
  if (typeof body?.prompt !== "string") return response.status(400).json({ error: "the JSON needs a prompt" });
  const options = { cost: body.prompt.length + MAX_ANSWER, also: user.also, priority: !body.batch };
  await client.withReservation("user", user.key, options, async (reservation) => {
    const answer = await askModel(body.prompt);
    const tokens = body.prompt.length + answer.length;
    await reservation.commit(tokens);
    response.json({ answer, tokens });
  });
});

app.get("/account", signIn, async ({ user }, response) => {
  const subscription = await client.getPlan("org", keyOf(user.org));
  const { budgets: [own, team, org] } = await client.peek("user", user.key, { also: user.also });
  const left = (budget) => budget.limits.find((limit) => limit.name === "month").remaining;
  response.type("text").send(`Plan: ${subscription?.plan ?? "free"}
Tokens left this month
  ${user.name}: ${left(own)}
  team ${user.team}: ${left(team)}
  ${user.org}: ${left(org)}, including ${org.credits ?? 0} credits
`);
});

// Your payment provider calls the routes below /billing. Use the provider's own mechanism to verify these calls.
app.use("/billing", express.json(), (request, response, next) => {
  if (hashed(request.get("X-Billing-Secret")) === hashed(BILLING_SECRET)) return next();
  response.status(401).json({ error: "wrong billing secret" });
});

// This route stands in for Stripe's checkout. The organization's name is its customer ID, and months start on the 1st.
app.put("/billing/:org/subscription", ({ params, body }, response) => {
  const items = { data: [{ price: { id: `price_${body?.plan}` } }] };
  subscriptions.set(params.org, [{ status: body?.status, cancel_at: body?.cancel_at, billing_cycle_anchor: 0, items }]);
  response.sendStatus(204);
});

// Events arrive twice, late and out of order, so only their customer counts. The service retries after an error.
app.post("/billing/:org/events", async ({ params }, response) => {
  await sync(billing, params.org, params.org);
  response.sendStatus(204);
});

// A daily run repairs whatever a lost event has left behind.
setInterval(async () => {
  for (const org of subscriptions.keys()) await sync(billing, org, org).catch(console.error);
}, 86_400_000).unref();

// A ban stays until it is lifted, even if the subscription sends its plan again.
app.put("/billing/:org/ban", async ({ params, body }, response) => {
  await client.ban("org", keyOf(params.org), { reason: body?.reason });
  response.sendStatus(204);
});
app.delete("/billing/:org/ban", async ({ params }, response) => {
  await client.liftBan("org", keyOf(params.org));
  response.sendStatus(204);
});

// A payment may be reported twice, but credits are added only once per id.
app.post("/billing/:org/payments", async ({ params, body }, response) => {
  const { balance } = await client.addCredits("org", keyOf(params.org), { id: body?.id, amount: body?.tokens });
  response.json({ balance });
});

// Only overage costs extra. The plan or credits have paid for the other tokens, and rlstore collects what is owed.
// Store each bill's `endedBy` and pass it as the next bill's `after`, so that no tokens are billed twice even if the
// billing day moves. `by` sets this bill's `endedBy`. The default is an hour ago. It must be further back than your
// longest request lasts, because the export fails while a reservation of its rows is open.
app.get("/billing/:org/bill", async ({ params, query }, response) => {
  const finished = { endedBy: query.by ?? new Date(Date.now() - 3_600_000) };
  if (query.after !== undefined) finished.endedAfter = query.after; // the first bill has none
  const rows = query.window ? { window: query.window } : finished;
  const { usage, endedBy, incomplete } = await client.usage("org", { key: keyOf(params.org), limitName: "month", ...rows });
  const own = usage.filter((row) => !row.overflow);
  const sum = (part) => own.reduce((total, row) => total + (row[part] ?? 0), 0);
  const tokens = Object.fromEntries(["used", "included", "fromCredits", "owed", "overage"].map((part) => [part, sum(part)]));
  response.json({ ...tokens, extraCents: tokens.overage * CENTS_PER_TOKEN, endedBy, incomplete });
});

// rlstore redelivers a warning, always with the same id, until this handler succeeds.
app.post("/warnings", express.raw({ type: "*/*" }), async ({ headers, body }, response) => {
  const { id, key, threshold, limit } = verifyWebhook(WEBHOOK_SECRET, headers, body);
  await sendEmail({ to: key, text: `You have reached ${threshold} of your ${limit} tokens.`, idempotencyKey: id });
  response.sendStatus(204);
});

app.use((error, request, response, next) => {
  if (error instanceof DeniedError && error.decision.source === "override") {
    response.status(403).json({ error: "your account is suspended" });
  } else if (error instanceof DeniedError) {
    response.status(429).set(error.decision.headers).json({ error: `your ${error.policy} limit is reached` });
  } else if (error instanceof RlstoreError) {
    console.error(error.message);
    const badInput = ["invalid-request", "invalid-policy", "cost-exceeds-burst", "request-id-reused"];
    response.status(badInput.includes(error.code) ? 400 : 503).json({ error: error.code, outcome: error.outcome });
  } else next(error);
});

const server = app.listen(PORT, "127.0.0.1", (error) => {
  if (error) throw error;
  console.log(`serving http://127.0.0.1:${PORT}`);
});
// Finish the open requests before the process ends, so that their reservations are settled.
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => server.close(() => client.close()));
