// The part of the middleware that all frameworks with `Request` and `Response` share.
import { onAbort, unlessAborted } from "./abort.js";
import type { Charge } from "./charge.js";
import type { Client } from "./client.js";
import type { Decision } from "./decision.js";
import { setHeaders } from "./headers.js";
import { DEFAULT_TTL_MS } from "./hold.js";
import { type Getter, LEFT, Limiter, type MiddlewareOptions, type Refusal, Stack, STACK } from "./middleware.js";
import { after } from "./timers.js";

export interface WebOptions<Args extends unknown[]> extends MiddlewareOptions<Args> {
  /** Returns the caller's IP address, for requests without a key. A `Request` has none, so ask your server. */
  address?: (...args: Args) => string | null | undefined;
  /** Returns the response to a denied request. It gets `Retry-After` and the `RateLimit` headers. */
  onDenied?: Getter<[decision: Decision, ...Args], Response>;
}

type Handler = () => Response | Promise<Response>;

/** Wraps handlers. Nested calls act as one if their first arguments are the same object. */
export class Wrapper<Args extends [object, ...unknown[]]> {
  readonly #limiter: Limiter<Args>;
  readonly #onDenied: WebOptions<Args>["onDenied"];
  readonly #serving = new WeakSet<Stack>();

  constructor(client: Client, { address, ...options }: WebOptions<Args>) {
    if (!options.key && !address) throw new TypeError("the middleware needs the option key or address");
    this.#limiter = new Limiter(client, options, address);
    this.#onDenied = options.onDenied;
  }

  async serve(request: Request, args: Args, handler: Handler): Promise<Response> {
    const outer = Reflect.get(args[0], STACK) as Stack | undefined;
    // A wrapper isn't nested in itself. It meets its own stack if a test sends one `Request` twice.
    if (outer && !this.#serving.has(outer)) return this.#serve(outer, request, args, handler);
    const stack = new Stack(() => request.signal?.aborted);
    const original = await this.#serve(stack, request, args, handler).finally(() => Reflect.set(args[0], STACK, null));
    if (original.status < 200) return original; // an upgrade or a network error, which can't be copied
    const response = new Response(original.body, original); // the headers of fetch() and redirect() are immutable
    const { headers } = response;
    setHeaders(stack.headers.flush(), (name) => headers.get(name), (name, value) => headers.set(name, value));
    return response;
  }

  async #serve(stack: Stack, request: Request, args: Args, handler: Handler): Promise<Response> {
    const deciding = unlessAborted(request.signal, () => this.#limiter.decide(stack, args));
    const { charge, refusal } = await deciding.catch((error: unknown) => {
      stack.refusedWith = 500;
      if (!stack.hasLeft()) throw error;
      void stack.giveBack();
      return { charge: undefined, refusal: LEFT };
    });
    if (refusal) {
      stack.refusedWith = refusal.status;
      const response = await this.#refuse(refusal, args);
      stack.refusedWith = response.status;
      return response;
    }
    this.#serving.add(stack);
    Reflect.set(args[0], STACK, stack);
    stack.running.push(...stack.charges.splice(0));
    return charge ? run(charge, stack, request, handler) : handler();
  }

  #refuse({ status, headers, body, denial }: Refusal, args: Args): Response | Promise<Response> {
    return denial && this.#onDenied ? this.#onDenied(denial, ...args) : new Response(body, { status, headers });
  }
}

/** Runs the handler of a request that has been charged. */
async function run(charge: Charge, stack: Stack, request: Request, handler: Handler): Promise<Response> {
  let response: Response | undefined;
  let streams = false;
  try {
    response = await handler();
    streams = charge.hasPermit && Boolean(response.body) && request.method !== "HEAD"; // nobody reads that body
    return streams ? new Response(withPermit(response.body!, charge, request.signal), response) : response;
  } finally {
    const status = response?.status ?? 500;
    const isRefusal = stack.refusedWith !== undefined && (status >= 400 || status === stack.refusedWith);
    if (isRefusal) await charge.giveBack();
    const answered = !request.signal?.aborted && charge.answered(status);
    await Promise.all([answered, !streams && charge.release()]);
  }
}

/** Returns a copy of a body that releases the permit when it ends or fails. After a hang-up, the permit expires. */
function withPermit(body: ReadableStream, charge: Charge, signal?: AbortSignal): ReadableStream {
  const source: ReadableStreamDefaultReader<unknown> = body.getReader();
  let canceling: Promise<unknown> | undefined; // the handler's code may still be producing the body until this ends
  const cancel = (reason?: unknown) => (canceling ??= source.cancel(reason).catch(() => {})).then(end);
  // A server may drop a body without canceling it, because its caller has left or other middleware has replaced it.
  // One that is already complete ends in the meantime.
  const stopListening = onAbort(signal, () => void after(0, () => void cancel(signal?.reason)));
  const stopWaiting = after(DEFAULT_TTL_MS, () => void (copy.locked || charge.release()), { keepsAlive: false });
  function end(): Promise<void> {
    stopListening();
    stopWaiting();
    // A handler may write on after its body was canceled, as with Hono's streams. Nothing tells when it ends.
    return canceling && signal?.aborted ? Promise.resolve(charge.linger()) : charge.release();
  }
  const pull = async (controller: ReadableStreamDefaultController) => {
    const { done, value } = await source.read().catch((error: unknown) => {
      void end();
      throw error;
    });
    if (!done) return controller.enqueue(value);
    await canceling;
    await end();
    controller.close();
  };
  // It reads ahead, so that a body of one chunk has ended even if nobody reads it.
  const copy = new ReadableStream({ pull, cancel }, { highWaterMark: 2 });
  return copy;
}
