// Queues a backlog of waiting calls in the process that made them. The Go client's client/internal/line explains the
// rules and the constants.
import type { DeniedError } from "../errors.js";
import { after, performance } from "../timers.js";
import { type Decision, type State, type WireDecision, wireOf } from "../types/decision.js";
import { Forecast, Tokens } from "./forecast.js";
import { permitExpiriesOf, type Price, restMsOf } from "./gates.js";
import { Pace } from "./pace.js";

const LOOKAHEAD_MS = 1000; // how long before its last turn a line asks for another
const LONG_HOLD_MS = 1500; // after which a call checks for a pause before it uses its turn
const CHECK_AHEAD_MS = 200; // how long before the turn it does so
const FAR_OFF_MS = 3000; // the wait from which on it also peeks meanwhile
const RAREST_CHECK_MS = 30_000;
const LATENESS_MS = 25; // how late a call may always start
const ROUNDING_MS = 2; // how far apart two answers can put the same moment
const POLL_MS = 50; // how often a call without a turn asks
const RAREST_POLL_MS = 875; // for a permit; with jitter, it stays below a second
const OUTAGE_POLL_MS = LOOKAHEAD_MS / 4;
const HOLDS_AT_ONCE = 30; // a whole backlog could time out

/** What a call asks for. Takes with the same `terms` can exchange their turns. A reservation or permit has none. */
export interface Wish extends Price {
  terms?: string;
  isPermit?: boolean;
}

/** Returns undefined if the cluster doesn't answer. */
type Peek = () => Promise<State | undefined>;

/** A place in a ring. A Set would be slow, because it searches for its first member. */
class Link {
  previous: Link = this;
  next: Link = this;

  linkAfter(other: Link): void {
    [this.previous, this.next] = [other, other.next];
    this.previous.next = this.next.previous = this;
  }

  unlink(): void {
    [this.previous.next, this.next.previous] = [this.next, this.previous];
    this.previous = this.next = this;
  }
}

/** A call that waits. Its times are those of `performance.now()`. */
export class Waiter extends Link {
  readonly wish: Wish;
  readonly isWanted: () => boolean;
  end: number;
  /** By how much its turn would have been after its end. */
  tooFarByMs = 0;
  number = 0; // rises in the order of the line
  sent = 0;
  turn!: { decision: Decision; asked: number; at: number };
  mustReturn = false;
  wasLate = false;
  isPaused = false; // as of its latest peek
  wake: () => void = () => {};

  constructor(wish: Wish, maxWaitMs: number, isWanted: () => boolean) {
    super();
    this.wish = wish;
    this.end = performance.now() + maxWaitMs;
    this.isWanted = isWanted;
  }

  /** Sleeps until a time, or until it is woken. */
  nap(until: number): Promise<void> {
    return new Promise((resolve) => {
      const cancel = after(Math.ceil(until - performance.now()), resolve);
      this.wake = () => resolve(cancel());
    });
  }
}

/** The calls that wait for the same budgets, in order. Each is in the queue, is asking, or holds a turn. */
export class Line {
  readonly buckets: string[];
  readonly calls: Set<Waiter> = new Set();
  /** The latest for a reservation or permit. */
  denial?: DeniedError;
  readonly #queue = new Link();
  readonly #backlog = new Tokens(); // of the queue
  readonly #asking = new Set<Waiter>();
  #holders: Waiter[] = []; // in the order of their turns
  #returning = 0; // the calls that have yet to give a turn back
  #vacancies = 0; // turns of calls that have left. Each allows an ask at once, or it might pass unused
  #joined = 0;
  readonly #pace = new Pace();
  #forecast = new Forecast();
  #firstEnd = 0; // no judged call in the queue runs out of time before it
  #hasUnjudged = false; // a call has joined while the forecast could say nothing
  #hasWaited = false; // the cluster has made a call wait
  #hasNews = false; // something has come back since the last ask
  #isInOutage = false;
  #beforeOutage = 0; // the number of the last call that had joined when the first request of the outage was sent
  #pollAt = 0;
  #stuckSince?: number; // the first denial since a permit last changed hands
  #permitExpiries = 0; // of that denial
  #backoffUntil = 0; // a call for a permit polls earlier only just before its time is up
  #checkedAt = 0; // for a pause

  constructor(buckets: string[]) {
    this.buckets = buckets;
  }

  join(me: Waiter): void {
    this.calls.add(me);
    me.number = ++this.#joined;
    if (this.#queue.next === this.#queue) this.#firstEnd = me.end;
    this.#enqueue(me, this.#queue.previous);
    if (this.#forecast.isStalled && !this.#hasUnjudged) this.#dismissIfTooFar(me, this.#backlog);
    else this.#hasUnjudged = true;
  }

  leave(me: Waiter): void {
    this.calls.delete(me);
    this.#detach(me);
  }

  /** Waits until a call may ask, and returns the time that it has left, or 0. It must have given back any turn. */
  async awaitAsk(me: Waiter): Promise<number> {
    this.#noteReturn(me);
    while (me.isWanted()) {
      const [now, at] = [performance.now(), Math.min(this.#askAt(me), me.end)];
      if (now < at) {
        await me.nap(at);
        continue;
      }
      this.#detach(me);
      if (now >= me.end) return 0;
      this.#asking.add(me);
      if (!this.#isInOutage) this.#beforeOutage = this.#joined;
      [this.#hasNews, me.sent] = [false, now];
      this.#vacancies = Math.max(this.#vacancies - 1, 0);
      if (!me.wish.terms && this.#forecast.gates?.length) this.#forecast = new Forecast(); // no take may ask meanwhile
      return Math.ceil(me.end - now);
    }
    return 0;
  }

  /** Returns a denied call to the queue. */
  poll(me: Waiter, retryAfterMs: number, denial?: WireDecision): void {
    const jitter = 1 + Math.random() / 8; // or the fastest process would always win
    const nextPoll = (atMostMs: number) => me.sent + Math.max(Math.min(retryAfterMs, atMostMs), 1) * jitter;
    this.#isInOutage = false;
    this.#hasWaited = true;
    this.#forecast.gates = undefined;
    this.#putBack(me, nextPoll(POLL_MS));
    // With `also`, this client may release the permit under another name, which doesn't wake the line.
    if (!me.wish.isPermit || this.buckets.length > 1) return;
    const expiries = permitExpiriesOf(denial);
    if (this.#stuckSince === undefined || Math.abs(expiries - this.#permitExpiries) > ROUNDING_MS) {
      this.#stuckSince = me.sent;
      this.#permitExpiries = expiries;
    }
    this.#backoffUntil = nextPoll(Math.min(me.sent - this.#stuckSince, RAREST_POLL_MS));
  }

  /** Does the same after a request that was not applied, if the line has had to wait. It reports whether it has. */
  sitOutOutage(me: Waiter): boolean {
    if (!this.#hasWaited) return false;
    this.denial = undefined;
    this.#isInOutage = true;
    this.#interrupt();
    this.#putBack(me, performance.now() + OUTAGE_POLL_MS);
    return true;
  }

  /** Reports whether a take that has failed open may go ahead. If not, it waits in the queue for the line's pace. */
  keepsPace(me: Waiter): boolean {
    if (!this.sitOutOutage(me)) return true;
    const [now, paced] = [performance.now(), this.#pace.next(me.wish)];
    const isFree = paced === Infinity && !this.#hasCallFromBeforeOutage();
    const isFirst = this.#queue.next === me && this.#asking.size + this.#holders.length === 0;
    if (!isFree && !isFirst) return false;
    const at = isFree ? now : paced;
    this.#pollAt = Math.min(this.#pollAt, at);
    if (at > now) return false;
    this.#pace.record(me.wish, now - at > LATENESS_MS ? now : at);
    this.#detach(me);
    return true;
  }

  /** Records an allowed call, whose turn is `at`. It reports whether that must call `awaitTurn` next. */
  allowed(me: Waiter, decision: Decision, at: number): boolean {
    const forecast = new Forecast(me.sent, at, wireOf(decision));
    me.turn = { decision, asked: me.sent, at };
    // After an edit, more new turns would fall between the old ones.
    if (this.#forecast.isOutdatedBy(forecast)) this.#pollAt = this.#holders.at(-1)?.turn.at ?? 0;
    // A slow request may get no wait, although earlier calls have yet to start.
    const wouldOvertake = me.mustReturn || this.#holders.length > 0 || (this.#hasWaited && this.#isBehindAsk(me));
    const holdsTurn = forecast.waitMs > 0 || (wouldOvertake && Boolean(me.wish.terms && forecast.gates?.length));
    if (me.mustReturn) return holdsTurn;
    this.#detach(me);
    this.#isInOutage = false;
    this.#stuckSince = undefined;
    this.#backoffUntil = 0;
    this.#pace.learn(me.wish, forecast);
    if (me.sent >= this.#forecast.sent) this.#forecast = forecast;
    if (!holdsTurn) return false;
    this.#hasWaited = true;
    this.#addHolder(me);
    if (this.#forecast.isStalled && (this.#hasUnjudged || forecast.waitMs > LONG_HOLD_MS)) this.#judgeQueue();
    return true;
  }

  /** Waits until a call's turn has come. Unless it reports true, the call must give that back. */
  async awaitTurn(me: Waiter, peek: Peek): Promise<boolean> {
    while (!me.mustReturn && me.isWanted()) {
      const [now, { at }] = [performance.now(), me.turn];
      const checkAt = this.#nextCheck(me, now);
      if (this.#holders[0] !== me || this.#isBehindAsk(me)) await me.nap(Math.max(at, now + LOOKAHEAD_MS));
      else if (now < (checkAt ?? at)) await me.nap(checkAt ?? at);
      else if (checkAt !== undefined) await this.#checkTurn(me, peek);
      else if (this.#start(me, now - at)) return true;
    }
    if (me.isWanted()) return false;
    // No other call may exchange turns with it, or ask before its turn is free.
    if (!me.mustReturn) this.#vacancies++; // after a restart, the line asks for all its turns anyway
    this.#detach(me);
    this.#demandReturn(me);
    return false;
  }

  /** Keeps the line from asking during a long pause. With a turn after it, it would sleep on if that ended early. */
  async sitOutPause(me: Waiter, peek: Peek): Promise<void> {
    while (me.isPaused && me.isWanted()) {
      const [sent, state] = [performance.now(), await peek()];
      const restMs = state ? restMsOf(state, "(pause)") : 0;
      me.isPaused = restMs > 2 * LOOKAHEAD_MS && sent + restMs < me.end;
      this.#forecast = new Forecast(0, sent + restMs);
      this.#pace.paidAt = Math.max(this.#pace.paidAt, sent + restMs);
      const next = sent + LOOKAHEAD_MS;
      while (me.isPaused && me.isWanted() && performance.now() < next) await me.nap(next);
    }
  }

  /** Makes the calls that have a turn, or are asking for one, give it back and return to the front of the queue. */
  restart(): void {
    for (const call of [...this.#holders, ...this.#asking].reverse()) {
      this.#enqueue(call, this.#queue);
      this.#demandReturn(call);
    }
    this.#holders = [];
    this.#interrupt();
    this.#asking.clear();
  }

  /** Lets the first call ask at once. */
  freed(): void {
    this.#hasNews = true;
    this.#wakeFirst();
  }

  /** Reports whether the first holder starts. If it has overslept, it only does the second time, and alone. */
  #start(me: Waiter, lateMs: number): boolean {
    const hasFollower = this.#asking.size > 0 || this.#queue.next instanceof Waiter;
    const next = this.#holders[1]?.turn.at ?? (hasFollower ? me.turn.at : Infinity);
    const hasOverslept = lateMs > Math.max(LATENESS_MS, (next - me.turn.at) / 2);
    const starts = !hasOverslept || me.wasLate;
    me.wasLate = hasOverslept;
    if (starts) this.#detach(me);
    if (hasOverslept) this.restart();
    return starts;
  }

  /** A holder peeks shortly before a turn that it has held for long, and ever more rarely while one is far off. */
  #nextCheck({ turn: { asked, at } }: Waiter, now: number): number | undefined {
    const known = Math.max(asked, this.#checkedAt);
    if (Math.max(now, at) - known <= LONG_HOLD_MS) return undefined;
    const next = known + Math.min(Math.max(3 * (known - asked), CHECK_AHEAD_MS), RAREST_CHECK_MS);
    return at - next > FAR_OFF_MS ? next : at - CHECK_AHEAD_MS;
  }

  /** Restarts the line if a turn is in a pause or behind a long one, or if a reset or an edit has made room. */
  async #checkTurn(me: Waiter, peek: Peek): Promise<void> {
    const [sent, state] = [performance.now(), await peek()];
    this.#checkedAt = performance.now();
    if (!state || state.source === "open" || me.mustReturn) return;
    const restMs = restMsOf(state, "(pause)");
    const isInPause = restMs > Math.max(me.turn.at - sent, 0) + LATENESS_MS;
    const hasRoomBefore = state.retryAfterMs < me.turn.at - this.#checkedAt - LOOKAHEAD_MS;
    me.isPaused = restMs > FAR_OFF_MS;
    if (isInPause || me.isPaused || hasRoomBefore) this.restart();
  }

  #hasCallFromBeforeOutage(): boolean {
    const oldest = [...this.#holders, ...this.#asking, this.#queue.next];
    return oldest.some((call) => call instanceof Waiter && call.number <= this.#beforeOutage);
  }

  #isBehindAsk(me: Waiter): boolean {
    const [first] = this.#asking;
    return first !== undefined && first.number < me.number;
  }

  #askAt(me: Waiter): number {
    const asking = this.#asking.size;
    if (this.#queue.next !== me || this.#returning > 0) return Infinity;
    if (performance.now() - (this.#holders[0]?.turn.at ?? Infinity) > LATENESS_MS) return Infinity; // it has overslept
    if (!me.wish.terms && (this.#holders.length > 0 || asking >= HOLDS_AT_ONCE)) return Infinity;
    // A hold that is denied would be overtaken, so holds ask together only if nothing can deny them.
    const hasRoom = me.wish.terms ? this.#forecast.hasRoom(me.wish, asking + 1) : this.#forecast.gates?.length === 0;
    if (asking > 0 && !hasRoom) return Infinity;
    const lastTurn = this.#vacancies > 0 ? 0 : this.#holders.at(-1)?.turn.at ?? 0;
    const backoffUntil = me.wish.isPermit ? Math.min(this.#backoffUntil, me.end - POLL_MS) : 0;
    const pollAt = this.#hasNews ? 0 : Math.max(this.#pollAt, backoffUntil);
    return Math.max(pollAt, lastTurn - LOOKAHEAD_MS);
  }

  /** A turn is early if another call has abandoned it. Then it goes to those that have waited longer for the same. */
  #addHolder(me: Waiter): void {
    const holders = this.#holders;
    for (let i = holders.push(me) - 1; i > 0; i--) {
      const [ahead, behind] = [holders[i - 1]!, holders[i]!];
      const [older, newer] = ahead.number < behind.number ? [ahead, behind] : [behind, ahead]; // answers may cross
      const isEarly = () => older.turn.at - newer.turn.at > ROUNDING_MS;
      if (older === ahead && !isEarly()) break;
      const canExchange = older.wish.terms === newer.wish.terms && older.turn.at <= newer.end;
      if (isEarly() && canExchange) [older.turn, newer.turn] = [newer.turn, older.turn];
      [holders[i - 1], holders[i]] = isEarly() ? [newer, older] : [older, newer];
    }
    this.#wakeFirst();
  }

  #judgeQueue(): void {
    const ahead = new Tokens();
    for (let call = this.#queue.next, next = call.next; call instanceof Waiter; call = next, next = call.next) {
      if (call === this.#queue.next) this.#firstEnd = call.end;
      ahead.add(call.wish, 1);
      if (this.#dismissIfTooFar(call, ahead)) ahead.add(call.wish, -1);
    }
    this.#hasUnjudged = false;
  }

  /** Ends the time of a take if its turn can't come before that. `ahead` includes the take's own tokens. */
  #dismissIfTooFar(call: Waiter, ahead: Tokens): boolean {
    const { at, isExact } = this.#forecast.earliest(ahead);
    const mayInherit = !isExact && call.end - this.#firstEnd > LATENESS_MS; // the place of one whose time ends sooner
    const overMs = (mayInherit ? this.#forecast.turn : at) - call.end;
    if (overMs <= ROUNDING_MS || !call.wish.terms) {
      this.#firstEnd = Math.min(this.#firstEnd, call.end);
      return false;
    }
    [call.end, call.tooFarByMs] = [0, overMs];
    this.#detach(call);
    call.wake();
    return true;
  }

  #putBack(me: Waiter, askAt: number): void {
    this.#detach(me);
    this.#enqueue(me, this.#queue);
    if (this.#queue.next === me) this.#pollAt = askAt; // later calls must not keep putting off the first
  }

  /** Puts a call in its place, which is somewhere after `previous`. */
  #enqueue(call: Waiter, previous: Link): void {
    while (previous.next instanceof Waiter && previous.next.number < call.number) previous = previous.next;
    call.linkAfter(previous);
    this.#backlog.add(call.wish, 1);
  }

  /** Takes a call from wherever it stands. */
  #detach(call: Waiter): void {
    if (call.next !== call) {
      call.unlink();
      this.#backlog.add(call.wish, -1);
    } else if (!this.#asking.delete(call) && this.#holders.includes(call)) {
      this.#holders.splice(this.#holders.indexOf(call), 1);
    }
    this.#noteReturn(call);
  }

  #interrupt(): void {
    this.#forecast = new Forecast();
    this.#pace.isUnbroken = false;
  }

  #demandReturn(call: Waiter): void {
    call.mustReturn = true;
    this.#returning++;
    call.wake();
  }

  #noteReturn(call: Waiter): void {
    if (call.mustReturn) this.#returning--;
    call.mustReturn = false;
    this.#wakeFirst();
  }

  /** Wakes the two calls that watch the clock for all. */
  #wakeFirst(): void {
    if (this.#queue.next instanceof Waiter) this.#queue.next.wake();
    this.#holders[0]?.wake();
  }
}
