import dns from "node:dns";
import type { LookupFunction } from "node:net";
import { performance } from "./timers.js";

type Result = Parameters<Parameters<LookupFunction>[2]>;

const MAX_AGE_MS = 30_000; // of a result that no attempt has used

/**
 * Looks up one endpoint's name, once at a time. A lookup can't be canceled, and occupies one of the few threads of
 * Node.js. If each attempt had its own, slow ones would pile up, and delay the application's lookups and its exit.
 */
export class Lookup {
  #unused?: Promise<Result>;
  #endedAt = Infinity; // a time of `performance.now()`
  #rotations = 0;

  /** Makes new connections begin with the name's next address. */
  rotate(): void {
    this.#rotations++;
  }

  /** Returns the option `lookup` for one attempt. If that has ended before the result comes, the next one gets it. */
  forAttempt(hasEnded: () => boolean): LookupFunction {
    return (hostname, options, callback) => {
      if (!this.#unused || performance.now() - this.#endedAt > MAX_AGE_MS) {
        this.#endedAt = Infinity;
        this.#unused = new Promise((resolve) => dns.lookup(hostname, options, (...result) => resolve(result)));
        void this.#unused.then(() => (this.#endedAt = performance.now()));
      }
      void this.#unused.then(([error, found, family]) => {
        if (hasEnded()) return;
        this.#unused = undefined;
        if (!Array.isArray(found)) return callback(error, found, family);
        const first = this.#rotations % found.length;
        callback(error, [...found.slice(first), ...found.slice(0, first)]);
      });
    };
  }
}
