"""Queues a backlog of waiting calls in the process that made them.

The Go client's client/internal/line explains the rules and the constants.
"""

import itertools
import math
import threading
import time
from collections import OrderedDict
from collections.abc import Callable, Generator
from dataclasses import dataclass, field
from typing import Any, NamedTuple

from .._core import Alarm, Call, Nap
from .._transport.nodes import chance
from .._types import Decision, State, Take
from .._wire import Turn
from .forecast import Forecast, Tokens, rest_of
from .pace import Pace

HOLDS_AT_ONCE = 30  # each needs a connection, so a whole backlog would time out

# These are seconds.
LOOKAHEAD = 1.0  # how long before its last turn a line asks for another
LONG_HOLD = 1.5  # after which a call checks for a pause before it uses its turn
CHECK_AHEAD = 0.2  # how long before the turn it does so
FAR_OFF = 3.0  # the wait from which on it also peeks meanwhile
RAREST_CHECK = 30.0
LATENESS = 0.025  # how late a call may always start
ROUNDING = 0.002  # how far apart two answers can put the same moment
POLL = 0.05  # how often a call without a turn asks
RAREST_POLL = 0.875  # bounds the backoff of a line that waits for a permit; with jitter, it stays below a second
OUTAGE_POLL = LOOKAHEAD / 4


class Held(NamedTuple):
    decision: Decision
    asked: float
    at: float


@dataclass(slots=True, eq=False)
class Waiter:
    """A call that waits. Its times are those of time.monotonic."""

    take: Take
    terms: object  # takes with equal ones can exchange their turns; None for a reservation or permit
    end: float
    alarm: Alarm
    thread: int = field(default_factory=lambda: threading.get_ident())  # gevent may patch that late
    backs_off: bool = False
    too_far_by: float = 0.0  # by how much its turn would have been after its end
    number: int = 0  # rises in the order of the line
    sent: float = 0.0
    turn: Held = field(init=False)
    must_return: bool = False
    was_late: bool = False
    is_paused: bool = False  # as of its latest peek

    def nap(self, until: float) -> Generator[Nap]:
        yield Nap(until - time.monotonic(), self.alarm)
        self.alarm.clear()


class Line:
    """The calls that wait for the same budgets, in order. Each is in the queue, is asking, or holds a turn."""

    def __init__(self) -> None:
        self.calls: set[Waiter] = set()
        self.denial: Decision | None = None  # the latest for a call that polls
        self._lock = threading.RLock()  # a signal handler may interrupt its holder
        self._queue: OrderedDict[Waiter, None] = OrderedDict()
        self._backlog = Tokens()  # of the queue
        self._asking: dict[Waiter, None] = {}
        self._holders: list[Waiter] = []  # in the order of their turns
        self._returning = 0  # the calls in the queue that have yet to give a turn back
        self._leaving: set[Waiter] = set()  # likewise, those that were interrupted
        self._vacancies = 0  # their turns; each allows an ask at once, or it might pass unused
        self._joined = 0
        self._is_in_outage = False
        self._before_outage = 0  # the number of the last call that had joined when the outage's first request was sent
        self._forecast, self._pace = Forecast(), Pace()
        self._first_end = 0.0  # no judged call in the queue runs out of time before it
        self._has_unjudged = False  # a call has joined while the forecast could say nothing
        self._has_waited = False  # the cluster has made a call wait
        self._has_news = False  # something has come back since the last ask
        self._poll_at = 0.0
        self._stuck_since = math.inf  # the first denial of a call that backs off since a permit last changed hands
        self._permit_expiries = 0.0  # of that denial
        self._backoff_until = 0.0  # such a call polls earlier only just before its time is up
        self._checked_at = 0.0  # for a pause

    def join(self, me: Waiter) -> None:
        with self._lock:
            self.calls.add(me)
            me.number = self._joined = self._joined + 1
            if not self._queue:
                self._first_end = me.end
            self._enqueue(me, last=True)
            if self._forecast.is_stalled and not self._has_unjudged:
                self._dismiss_if_too_far(me, self._backlog)
            else:
                self._has_unjudged = True

    def leave(self, me: Waiter) -> None:
        with self._lock:
            self.calls.discard(me)
            if me in self._holders:
                self._leaving.add(me)
                self._vacancies += 1
            self._detach(me)

    def gave_back(self, me: Waiter) -> None:
        """After a call has left with a turn, no other one asks until that turn is free."""
        with self._lock:
            self._leaving.discard(me)
            self._wake_first()

    def await_ask(self, me: Waiter, check_open: Callable[[], None]) -> Generator[Nap, None, int]:
        """Wait until a call may ask, and return the milliseconds that it has left. It must have given back any turn."""
        with self._lock:
            self._note_return(me)
        while True:
            check_open()
            with self._lock:
                now, at = time.monotonic(), min(self._ask_at(me), me.end)
                if now >= at:
                    return self._begin_ask(me, now)
            yield from me.nap(at)

    def poll(self, me: Waiter, turn: Turn) -> None:
        """Return a denied call to its place."""
        denial = turn.decision
        with self._lock:
            self._is_in_outage = False
            self.denial, self._has_waited, self._forecast.gates = denial, True, None
            if me.backs_off:
                expiries = _permit_expiries(turn)
                if self._stuck_since > me.sent or abs(expiries - self._permit_expiries) > ROUNDING:
                    self._stuck_since = me.sent
                    self._permit_expiries = expiries
                self._backoff_until = _next_poll(me, denial, min(me.sent - self._stuck_since, RAREST_POLL))
            self._put_back(me, _next_poll(me, denial, POLL))

    def sit_out_outage(self, me: Waiter, call: Call[Turn]) -> bool:
        """Return whether an outage has put a call back in its place. That needs a line that a limit has held back.

        A call that was not applied waits for the cluster. One that has failed open waits for the line's pace, or
        without one, until the calls from before the outage have left.
        """
        was_not_applied = call.error and call.error.unavailable and call.error.outcome == "not_applied"
        if not (self._has_waited and (was_not_applied or _has_failed_open(call))):
            return False
        with self._lock:
            now, at = time.monotonic(), self._pace.next(me.take)
            self.denial, self._forecast, self._pace.is_unbroken = None, Forecast(), False
            self._is_in_outage = True
            self._put_back(me, now + OUTAGE_POLL)
            is_first = next(iter(self._queue)) is me and not (self._asking or self._holders)
            oldest = min(each.number for each in (*self._holders, *self._asking, next(iter(self._queue))))
            is_free = at == math.inf and oldest > self._before_outage
            if was_not_applied or not (is_first or is_free):
                return True
            at = now if is_free else at
            self._poll_at = min(self._poll_at, at)
            if at > now:
                return True
            self._pace.record(me.take, now if now - at > LATENESS else at)
            self._detach(me)
            return False

    def last_answer(self, me: Waiter, call: Call[Turn]) -> Decision:
        """Return the decision for a call whose time is up. It can't wait for the pace, so it may be denied instead."""
        decision = call.result().decision
        if self.sit_out_outage(me, call):
            decision.allowed, decision.retry_after, decision.receipt = False, 1.0, None
        return decision

    def allowed(self, me: Waiter, call: Call[Turn], decided: float) -> bool:
        """Record an allowed call, and return whether it must call `await_turn` next."""
        turn = call.value
        can_hold = me.terms is not None and bool(turn.gates) and not _has_failed_open(call)
        with self._lock:
            me.turn = Held(turn.decision, me.sent, decided + turn.wait)
            if self._holders and self._forecast.is_outdated_by(turn):
                self._poll_at = self._holders[-1].turn.at  # more new turns would fall between the old ones
            # A slow request may get no wait, although earlier calls have yet to start.
            would_overtake = me.must_return or bool(self._holders) or (self._has_waited and self._is_behind_ask(me))
            holds_turn = turn.wait > 0 or (can_hold and would_overtake)
            if me.must_return or _has_failed_open(call):
                return holds_turn
            self._detach(me)
            self._is_in_outage = False
            self._stuck_since, self._backoff_until = math.inf, 0.0
            self._pace.learn(me.take, me.turn.at, turn)
            if me.sent >= self._forecast.sent:
                self._forecast = Forecast(me.turn.at, me.sent, turn)
            if not holds_turn:
                return False
            self._has_waited = True
            self._add_holder(me)
            if self._forecast.is_stalled and (self._has_unjudged or turn.wait > LONG_HOLD):
                self._judge_queue()
            return True

    def await_turn(
        self, me: Waiter, is_closed: Callable[[], bool], peek: Callable[[], Call[State]]
    ) -> Generator[Nap | Call[Any], None, bool]:
        """Wait until a call's turn has come. Unless this returns True, the call must give that back."""
        while True:
            with self._lock:
                if is_closed():
                    self._detach(me)  # so that no other call exchanges turns with it
                if is_closed() or me.must_return:
                    return False
                now, at = time.monotonic(), me.turn.at
                is_first = self._holders[0] is me and not self._is_behind_ask(me)
                check_at = self._next_check(me.turn, now)
                if is_first and check_at is None and now >= at and self._start(me, now - at):
                    return True
            if not is_first:
                yield from me.nap(max(at, now + LOOKAHEAD))
            elif check_at is not None and now >= check_at:
                yield (call := peek())
                self._check_turn(me, now, call)
            else:
                yield from me.nap(check_at or at)

    def sit_out_pause(
        self, me: Waiter, is_closed: Callable[[], bool], peek: Callable[[], Call[State]]
    ) -> Generator[Nap | Call[Any]]:
        """Keep the line from asking during a long pause. With a turn after it, it would sleep on if that ends early."""
        while me.is_paused and not is_closed():
            sent = time.monotonic()
            yield (call := peek())
            rest = 0.0 if call.error else rest_of(call.value, "(pause)")
            me.is_paused = rest > 2 * LOOKAHEAD and sent + rest < me.end
            self._forecast, self._pace.paid = Forecast(sent + rest), max(self._pace.paid, sent + rest)
            while me.is_paused and not is_closed() and time.monotonic() < sent + LOOKAHEAD:
                yield from me.nap(sent + LOOKAHEAD)

    def restart(self) -> None:
        """Make the calls that have a turn, or are asking for one, give it back and return to the front of the queue."""
        with self._lock:
            for call in reversed([*self._holders, *self._asking]):
                self._requeue(call)
                call.must_return = True
                self._returning += 1
                call.alarm.set()
            self._holders, self._asking, self._forecast = [], {}, Forecast()
            self._pace.is_unbroken = False

    def freed(self) -> None:
        """Let the first call ask at once."""
        with self._lock:
            self._has_news = True
            self._wake_first()

    def _next_check(self, turn: Held, now: float) -> float | None:
        """A holder peeks shortly before a turn that it has held for long, and ever more rarely while one is far off."""
        known = max(turn.asked, self._checked_at)
        if max(now, turn.at) - known <= LONG_HOLD:
            return None
        next_check = known + min(max(3 * (known - turn.asked), CHECK_AHEAD), RAREST_CHECK)
        return next_check if turn.at - next_check > FAR_OFF else turn.at - CHECK_AHEAD

    def _check_turn(self, me: Waiter, sent: float, peek: Call[State]) -> None:
        """Restart the line if a turn is in a pause or behind a long one, or if a reset or an edit has made room."""
        with self._lock:
            self._checked_at = time.monotonic()
            if peek.error or peek.value.source == "open" or me.must_return:
                return
            rest = rest_of(peek.value, "(pause)")
            is_in_pause = rest > max(me.turn.at - sent, 0) + LATENESS
            has_room_before = peek.value.retry_after < me.turn.at - self._checked_at - LOOKAHEAD
            me.is_paused = rest > FAR_OFF
            if is_in_pause or me.is_paused or has_room_before:
                self.restart()

    def _start(self, me: Waiter, late: float) -> bool:
        """Return whether the first holder starts. If it has overslept, it only does the second time, and alone."""
        gap = 0.0 if self._asking or self._queue else math.inf
        if len(self._holders) > 1:
            gap = self._holders[1].turn.at - me.turn.at
        has_overslept = late > max(LATENESS, gap / 2)
        starts, me.was_late = not has_overslept or me.was_late, has_overslept
        if starts:
            self._detach(me)
        if has_overslept:
            self.restart()
        return starts

    def _is_behind_ask(self, me: Waiter) -> bool:
        return next(iter(self._asking), me).number < me.number

    def _ask_at(self, me: Waiter) -> float:
        if next(iter(self._queue), None) is not me or self._returning or self._leaving:
            return math.inf
        if self._holders and time.monotonic() - self._holders[0].turn.at > LATENESS:  # it has overslept
            return math.inf
        could_overtake = self._holders or (self._asking and self._forecast.gates)  # a call that may yet be denied
        if me.terms is None and (could_overtake or len(self._asking) >= HOLDS_AT_ONCE):
            return math.inf
        if self._asking and not self._forecast.has_room(me.take, len(self._asking) + 1):
            return math.inf
        after_turns = self._holders[-1].turn.at - LOOKAHEAD if self._holders and not self._vacancies else 0.0
        after_backoff = min(self._backoff_until, me.end - POLL) if me.backs_off else 0.0
        return after_turns if self._has_news else max(after_turns, self._poll_at, after_backoff)

    def _begin_ask(self, me: Waiter, now: float) -> int:
        self._detach(me)
        if now >= me.end:
            return 0
        self._asking[me], self._has_news, me.sent = None, False, now
        if not self._is_in_outage:
            self._before_outage = self._joined
        self._vacancies = max(self._vacancies - 1, 0)
        if me.terms is None and self._forecast.gates:  # so that no take asks meanwhile
            self._forecast = Forecast()
        return math.ceil((me.end - now) * 1000)

    def _add_holder(self, me: Waiter) -> None:
        """A turn is early if it was abandoned, or requests have crossed. It goes to older calls with the same terms."""
        holders = self._holders
        holders.append(me)
        for i in range(len(holders) - 1, 0, -1):
            ahead, behind = holders[i - 1], holders[i]
            if ahead.turn.at - behind.turn.at > ROUNDING:
                ahead, behind = behind, ahead
            may_exchange = ahead.terms == behind.terms and behind.turn.at <= ahead.end
            if may_exchange and behind.number < ahead.number:
                ahead.turn, behind.turn = behind.turn, ahead.turn
                ahead, behind = behind, ahead
            elif ahead is holders[i - 1]:
                break
            holders[i - 1], holders[i] = ahead, behind
        self._wake_first()

    def _judge_queue(self) -> None:
        ahead, self._first_end = Tokens(), math.inf
        for call in list(self._queue):
            ahead.add(call.take, 1)
            if self._dismiss_if_too_far(call, ahead):
                ahead.add(call.take, -1)
        self._has_unjudged = False

    def _dismiss_if_too_far(self, call: Waiter, ahead: Tokens) -> bool:
        earliest, is_exact = self._forecast.earliest(ahead)
        if not is_exact and call.end - self._first_end > LATENESS:  # it may inherit the place of one that ends sooner
            earliest = self._forecast.at
        if earliest - call.end <= ROUNDING or call.terms is None:
            self._first_end = min(self._first_end, call.end)
            return False
        call.end, call.too_far_by = 0.0, earliest - call.end
        self._detach(call)
        call.alarm.set()
        return True

    def _put_back(self, me: Waiter, ask_at: float) -> None:
        self._detach(me)
        self._requeue(me)
        if next(iter(self._queue)) is me:  # later calls must not keep putting off the first
            self._poll_at = ask_at

    def _requeue(self, me: Waiter) -> None:
        older = list(itertools.takewhile(lambda call: call.number < me.number, self._queue))
        self._enqueue(me, last=False)
        for call in reversed(older):
            self._queue.move_to_end(call, last=False)

    def _enqueue(self, call: Waiter, last: bool) -> None:
        self._queue[call] = None
        self._queue.move_to_end(call, last)
        self._backlog.add(call.take, 1)

    def _detach(self, call: Waiter) -> None:
        """Take a call from wherever it stands."""
        if call in self._queue:
            del self._queue[call]
            self._backlog.add(call.take, -1)
        elif call in self._asking:
            del self._asking[call]
        elif call in self._holders:
            self._holders.remove(call)
        self._note_return(call)

    def _note_return(self, call: Waiter) -> None:
        self._returning -= call.must_return
        call.must_return = False
        self._wake_first()

    def _wake_first(self) -> None:
        """Wake the two calls that watch the clock for all."""
        if self._queue:
            next(iter(self._queue)).alarm.set()
        if self._holders:
            self._holders[0].alarm.set()


def _permit_expiries(denial: Turn) -> float:
    """Return the sum of the first and the last expiry of the permits that deny a call. A handover changes it."""
    for gate in denial.gates:
        if gate.algorithm == "concurrency" and gate.retry_after and not gate.is_closed:
            return 2 * denial.time + gate.retry_after + gate.reset_after
    return 0.0


def _next_poll(me: Waiter, denial: Decision, at_most: float) -> float:
    wait = max(min(denial.retry_after, at_most), 0.001)
    return me.sent + wait * chance.uniform(1, 1.125)  # or the fastest would always win


def _has_failed_open(call: Call[Turn]) -> bool:
    if call.error or not (decision := call.value.decision).allowed:
        return False
    return any(state.source == "open" for state in (decision, *decision.budgets))
