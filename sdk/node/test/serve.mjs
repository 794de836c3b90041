import { once } from "node:events";
import { createServer, get as httpGet } from "node:http";
import { listen } from "./node.mjs";

/** Serves a listener until the test ends. */
export async function serve(t, listener) {
  const server = createServer(listener);
  const url = `http://${await listen(server)}`;
  t.after(() => server.close().closeAllConnections());
  return {
    url,
    /** Returns a whole response. */
    async get(headers, path = "/") {
      const response = await fetch(url + path, { headers });
      return { status: response.status, headers: response.headers, body: await response.text() };
    },
    /** Starts a request, and returns a function that hangs up and returns the server's closed response. */
    async start(headers) {
      const request = httpGet(url, { headers, agent: false }).on("error", () => {});
      const [, response] = await once(server, "request");
      return () => (request.destroy(), once(response, "close").then(() => response));
    },
  };
}

/** Returns a promise with a function `open` that fulfills it. */
export function gate() {
  const { promise, resolve } = Promise.withResolvers();
  return Object.assign(promise, { open: resolve });
}
