export { Client } from "./client.js";
export type { ClientOptions, HoldOptions, ResetOptions, TakeRequest } from "./client.js";
export type { PauseOptions, PermitOptions, ReservationOptions } from "./client.js";
export type { CreditChange, CreditList, CreditOptions, Grant } from "./types/credits.js";
export type { BudgetState, Decision, LimitState, Refund, State } from "./types/decision.js";
export { DeniedError, NotAppliedError, type Outcome, OutcomeUnknownError, RlstoreError } from "./errors.js";
export { WebhookError } from "./errors.js";
export type { ClusterEvent, EventsOptions } from "./transport/events.js";
export type { Permit, Reservation, Settlement } from "./transport/hold.js";
export { addressKey, clientAddress, hashed, type Id } from "./middleware/keys.js";
export type {
  BanOptions, Limit, Override, OverrideId, OverrideOptions, PlanOptions, RemovalOptions,
} from "./types/overrides.js";
export type { Budget, BudgetOptions, ChargeOptions, Costs, KeyOptions, Moment } from "./types/request.js";
export type { Usage, UsageList, UsageOptions } from "./types/usage.js";
export type { RefundOptions, TakeOptions, WaitOptions } from "./types/request.js";
export { type LimitWarning, verifyWebhook, type WebhookHeaders } from "./webhook.js";
