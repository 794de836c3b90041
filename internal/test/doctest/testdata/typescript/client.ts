// This file only has to compile.
import createClient from "openapi-fetch";
import type { components, operations, paths } from "./rlstore.js";

type Code = components["schemas"]["Code"];

const rlstore = createClient<paths>();
const body = { policy: "api", key: "alice" };

for (const { data, error } of [
  await rlstore.POST("/v1/take", { body, params: { query: { deny_status: "429" } } }),
  await rlstore.POST("/v1/reservations", { body }),
  await rlstore.POST("/v1/permits", { body }),
]) {
  data?.allowed satisfies boolean | undefined;
  error?.code satisfies Code | undefined;
  error?.outcome satisfies "not_applied" | "unknown" | undefined;
}

const peek = await rlstore.POST("/v1/peek", { body });
peek.error ? (peek.error.code satisfies Code) : (peek.data.remaining satisfies number);

await rlstore.POST("/v1/take/batch", { body: { requests: [body] } });

// @ts-expect-error: a take needs a key
await rlstore.POST("/v1/take", { body: { policy: "api" } });

// A client can't read any field of a response that may be either JSON or text. Mixed names the operations with one.
type Values<T> = T[keyof T];
type IsMixed<R> = R extends { content: infer C extends { "application/json": unknown } }
  ? string extends Values<C> ? true : never
  : never;
type Mixed = Values<{
  [O in keyof operations]: [IsMixed<Values<operations[O]["responses"]>>] extends [never] ? never : O;
}>;
declare const mixed: Mixed;
mixed satisfies never;
