// Node.js discards an unread body when the client disconnects. Without the rate limiter's delay, a body parser would
// already have read it.
import type { ServerResponse } from "node:http";
import { Socket } from "node:net";
import { after, afterThisIteration } from "../timers.js";
import { intercept, type Method } from "./intercept.js";

const INPUT = Symbol.for("rlstore.input");
const MAX_DELAY_MS = 500; // covers a change of leader; a function such as `key` may itself wait for the hang-up

/** Keeps the end of a socket's input from the server while limits decide. */
class Input {
  hasEnded = false;
  #deciding = 0;
  #end?: Method;

  constructor(socket: Socket) {
    intercept(socket, ["push"], (proceed, _name, [chunk]) => {
      if (chunk !== null || this.#deciding === 0) return proceed();
      this.hasEnded = true;
      this.#end = proceed;
      after(MAX_DELAY_MS, () => this.#tellServer(), { keepsAlive: false });
      return false;
    });
  }

  keepOpen<T>(decision: Promise<T>): Promise<T> {
    this.#deciding++;
    return decision.finally(() => {
      this.#deciding--;
      // By then, a parser has the body, or the next limit has begun.
      if (this.hasEnded) afterThisIteration(() => this.#deciding === 0 && this.#tellServer());
    });
  }

  #tellServer(): void {
    this.#end?.();
    this.#end = undefined;
  }
}

type Connection = Socket & { [INPUT]?: Input; server: { httpAllowHalfOpen?: boolean } | null };

/** If the caller hangs up during a decision, the application learns of it only afterwards. */
export function delayHangUp<T>({ req }: ServerResponse, decision: Promise<T>): Promise<T> {
  const socket: Connection | undefined = req?.socket;
  const endsWithInput = socket instanceof Socket && req.httpVersionMajor === 1 && !socket.server?.httpAllowHalfOpen;
  return endsWithInput ? (socket[INPUT] ??= new Input(socket)).keepOpen(decision) : decision;
}

/** A handler that starts after a hang-up has missed "close", on which an event stream stops its timers. */
export function repeatClose(response: ServerResponse & { stream?: Socket }): void {
  const { req, stream } = response; // with HTTP/2, the stream has the events of `req.socket`
  for (const emitter of [response, req, stream ?? req?.socket]) {
    emitter?.on?.("newListener", (event: string, listener: Method) => {
      if (event !== "close" || !req?.socket?.destroyed) return;
      afterThisIteration(
        () => emitter.listeners(event).includes(listener) && listener.call(emitter.off(event, listener)),
      );
    });
  }
}

export function hasHungUp(response: ServerResponse): boolean {
  const socket: Connection | undefined = response.req?.socket; // adapters for tests and serverless functions lack it
  const isClosing = socket?.destroyed || socket?.writableEnded || socket?.[INPUT]?.hasEnded;
  return response.destroyed || Boolean(isClosing);
}
