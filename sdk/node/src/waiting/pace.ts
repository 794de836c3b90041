import type { Gate } from "../types/decision.js";
import type { Forecast } from "./forecast.js";
import { costAt, type Price } from "./gates.js";

const MEMORY_MS = 10_000; // about how long a line remembers its share of a limit

/** How fast a line has gone since a limit first made it wait. It goes on like that in an outage that fails open. */
export class Pace {
  isUnbroken = false; // no pause and no outage has come since the latest turn
  paidAt = 0; // when the limits have regained the tokens of all turns
  #gates: Gate[] = []; // of the latest turn with a wait; `remaining` counts down from there
  #lastTurn = 0;
  // In `spanMs`, the cluster has given the line what the limits gain in `earnedMs`. Other processes have got the rest.
  #spanMs = 0;
  #earnedMs = 0;

  /** Notes that a call goes ahead at some time. */
  record(price: Price, turn: number): void {
    const { gapMs, windowMs } = this.#refill(price);
    const last = (this.#lastTurn = Math.max(this.#lastTurn, turn));
    this.paidAt = Math.min(Math.max(this.paidAt, last) + gapMs, last + windowMs); // a window's turns come at once
    for (const gate of this.#gates) gate.remaining = Math.max(gate.remaining - costAt(gate, price), 0);
  }

  /** Does the same for a turn from the cluster. */
  learn(price: Price, { turn, waitMs, gates = [] }: Forecast): void {
    if (waitMs > 0) this.#gates = gates.map((gate) => ({ ...gate }));
    if (this.isUnbroken) {
      const { gapMs, windowMs } = this.#refill(price);
      const heldMs = Math.min(Math.max(turn - this.#lastTurn, 0), waitMs); // a stall of this process is nobody's share
      const spanMs = this.#spanMs + heldMs;
      const kept = spanMs > Math.max(MEMORY_MS, 4 * windowMs) ? 0.5 : 1;
      this.#spanMs = spanMs * kept;
      this.#earnedMs = (this.#earnedMs + gapMs) * kept;
    } else this.#lastTurn = this.paidAt = turn;
    this.isUnbroken = this.#gates.length > 0;
    this.record(price, turn);
  }

  /** Returns when a call may go ahead without the cluster: never, if the pace is unknown. */
  next(price: Price): number {
    const { gapMs } = this.#refill(price);
    const stretch = this.#earnedMs > 0 ? Math.max(this.#spanMs / this.#earnedMs, 1) : 1;
    return gapMs > 0 ? Math.max(this.paidAt, this.#lastTurn + gapMs * stretch) : Infinity;
  }

  /** Returns how long the limits that lack a call's tokens need to gain them, and their longest window. */
  #refill(price: Price): { gapMs: number; windowMs: number } {
    const lacking = this.#gates.filter((gate) => gate.limit > 0 && costAt(gate, price) > gate.remaining);
    return {
      gapMs: Math.max(0, ...lacking.map((gate) => gate.window_us * costAt(gate, price) / gate.limit)) / 1000,
      windowMs: Math.max(0, ...lacking.map((gate) => gate.window_us)) / 1000,
    };
  }
}
