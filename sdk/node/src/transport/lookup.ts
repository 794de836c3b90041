import dns, { type LookupAddress } from "node:dns";
import type { LookupFunction } from "node:net";
import { after, type Cancel, performance } from "../timers.js";

type Result = [error: NodeJS.ErrnoException | null, addresses: LookupAddress[]];

/** Returns an error unless something answers at an address. */
export type Ping = (address: string, signal: AbortSignal) => Promise<Error | undefined>;

const MAX_AGE_MS = 30_000; // of a result that no attempt has used
const HEAD_START_MS = 100; // of each address before the next one is pinged too

/**
 * Looks up one endpoint's name, once at a time. A lookup can't be canceled, and occupies one of the few threads of
 * Node.js. If each attempt had its own, slow ones would pile up, and delay the application's lookups and its exit.
 *
 * If the name has several addresses, connections go to one that has answered a ping, until that fails. Connecting
 * shows too little, because the kernel of a frozen node still accepts connections.
 */
export class Lookup {
  readonly #ping: Ping;
  #unused?: Promise<Result>;
  #endedAt = Infinity; // a time of `performance.now()`
  #chosen?: string;
  #state: "trusted" | "in doubt" | "left" = "trusted"; // of the chosen address

  constructor(ping: Ping) {
    this.#ping = ping;
  }

  /** Makes the next connection check that its address still answers. */
  doubt(): void {
    if (this.#state === "trusted") this.#state = "in doubt";
  }

  /** Makes new connections begin with the name's next address. */
  rotate(): void {
    this.#state = "left";
  }

  /** Returns the option `lookup` for one attempt. If that has ended before the result comes, the next one gets it. */
  forAttempt(hasEnded: () => boolean): LookupFunction {
    return (hostname, options, callback) => {
      if (!this.#unused || performance.now() - this.#endedAt > MAX_AGE_MS) {
        this.#endedAt = Infinity;
        this.#unused = this.#find(hostname, options);
        void this.#unused.then(() => (this.#endedAt = performance.now()));
      }
      void this.#unused.then(([error, found]) => {
        if (hasEnded()) return;
        this.#unused = undefined;
        if (error || options.all) callback(error, found);
        else callback(null, found[0]!.address, found[0]!.family);
      });
    };
  }

  async #find(hostname: string, options: dns.LookupOptions): Promise<Result> {
    const [error, found] = await new Promise<Result>((resolve) => {
      dns.lookup(hostname, { ...options, all: true }, (...result) => resolve(result));
    });
    if (error || found.length < 2) return [error, found];
    const chosen = found.find(({ address }) => address === this.#chosen);
    if (chosen && this.#state === "trusted") return [null, [chosen]];
    const winner = await this.#race(chosen ? this.#inTurn(found, chosen) : found);
    if (winner instanceof Error) return [winner, []];
    this.#chosen = winner.address;
    this.#state = "trusted";
    return [null, [winner]];
  }

  #inTurn(found: LookupAddress[], chosen: LookupAddress): LookupAddress[] {
    const sorted = found.toSorted((a, b) => a.address.localeCompare(b.address)); // name servers shuffle them
    const first = sorted.indexOf(chosen) + (this.#state === "left" ? 1 : 0);
    return [...sorted.slice(first), ...sorted.slice(0, first)];
  }

  /** Returns the first address that answers. It pings the next one as soon as one fails or is late. */
  #race(addresses: LookupAddress[]): Promise<LookupAddress | Error> {
    const over = new AbortController();
    const untried = [...addresses];
    let failures = 0;
    let cancelTimer: Cancel | undefined;
    return new Promise<LookupAddress | Error>((resolve) => {
      const pingNext = async () => {
        cancelTimer?.();
        const next = untried.shift();
        if (!next || over.signal.aborted) return;
        cancelTimer = after(HEAD_START_MS, () => void pingNext());
        const error = await this.#ping(next.address, over.signal);
        if (!error) resolve(next);
        else if (++failures === addresses.length) resolve(error);
        else void pingNext();
      };
      void pingNext();
    }).finally(() => {
      cancelTimer?.();
      over.abort();
    });
  }
}
