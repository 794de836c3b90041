export { Client } from "./client.js";
export type { ClientOptions, HoldOptions, RefundOptions, ResetOptions, TakeOptions, TakeRequest } from "./client.js";
export type { Decision, LimitState, Refund, State } from "./decision.js";
export { DeniedError, NotAppliedError, type Outcome, OutcomeUnknownError, RlstoreError } from "./errors.js";
export type { Permit, Reservation } from "./hold.js";
export { addressKey, hashed } from "./keys.js";
export type { ChargeOptions, Costs, KeyOptions } from "./request.js";
export type { Usage, UsageList, UsageOptions } from "./usage.js";
