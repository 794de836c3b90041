// This program calls the node at the URL in its argument.
import createClient from "openapi-fetch";
import type { paths } from "./rlstore.js";

declare const process: { argv: string[] };
const rlstore = createClient<paths>({ baseUrl: process.argv[2] });

const put = await rlstore.PUT("/v1/policies/{name}", {
  params: { path: { name: "shop/api" } },
  body: { limits: [{ rate: 5, per: "24h", warn_at: ["80%", "100%"] }] },
});
if (put.error) throw new Error(put.error.detail);
const warnAt: string | undefined = put.data.limits[0].warn_at;

const { data } = await rlstore.POST("/v1/take", { body: { policy: "shop/api", key: "alice" } });
console.log(`${warnAt} ${data?.allowed} ${data?.remaining}`);
