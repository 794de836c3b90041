// The Express version of the service in main.go.
import { text } from "node:stream/consumers";
import express from "express";
import { Client } from "rlstore";
import { rateLimit } from "rlstore/express";

const client = new Client({
  endpoints: (process.env.RLSTORE_ENDPOINTS ?? "http://127.0.0.1:8101").split(","),
  token: process.env.RLSTORE_TOKEN,
});

const user = (request) => request.get("X-User");
// Normalizes an account name, so that other spellings of it don't get extra attempts.
const account = (request) => request.params.account.trim().toLowerCase();
// The gateway buffers an upload, so it has a length.
const kibibytes = (request) => Math.max(1, Math.ceil(Number(request.get("Content-Length") ?? 0) / 1024));

const site = rateLimit(client, { policy: "notes/site" });
const writes = rateLimit(client, { policy: "notes/writes", key: user });
const quota = rateLimit(client, { policy: "notes/quota", key: user, refundIf: (status) => status >= 500 });

const searches = rateLimit(client, {
  policy: (request) => (request.get("X-Tier") === "pro" ? "notes/search-pro" : "notes/search-free"),
  key: user,
});

const attempts = rateLimit(client, { policy: "notes/login-address" });
const failures = rateLimit(client, {
  policy: "notes/login-account",
  key: account,
  refundIf: (status, request) => request.passwordVerified === true,
});

const signups = rateLimit(client, {
  policy: "notes/signup",
  onDenied: (decision, request, response) =>
    response.status(429).send(`An address can create ${decision.limit} accounts an hour.`),
});

const uploads = rateLimit(client, { policy: "notes/uploads", key: user, cost: kibibytes });
const exports = rateLimit(client, { policy: "notes/exports", key: user, permit: true });

// These handlers are placeholders for the real work.
const done = (request, response) => response.send("done");
const login = async (request, response) => {
  request.passwordVerified = (await text(request)) === "open sesame";
  response.status(request.passwordVerified ? 200 : 403).end();
};
const runExport = async (request, response) => response.status((await text(request)) === "csv" ? 200 : 501).end();

const app = express().set("trust proxy", "127.0.0.1");
app.use(site);
app.get("/search", searches, quota, done);
app.post("/notes", writes, quota, done);
app.post("/login/:account", attempts, failures, login);
app.post("/signup", signups, done);
app.post("/uploads", writes, uploads, quota, done);
app.post("/exports", exports, quota, runExport);

const server = app.listen(process.env.PORT ?? 8080, "127.0.0.1");
for (const signal of ["SIGINT", "SIGTERM"]) process.once(signal, () => server.close(() => client.close()));
