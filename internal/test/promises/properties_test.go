package promises

import (
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

type taken struct {
	at   time.Time
	cost int64
}

// since returns the tokens that were taken after a time.
func since(history []taken, from time.Time) (tokens int64) {
	for _, h := range history {
		if h.at.After(from) {
			tokens += h.cost
		}
	}
	return tokens
}

// room returns how many tokens the words of the docs allow now, after a history of takes.
func room(l api.Limit, history []taken, now time.Time) int64 {
	per := time.Duration(l.Per)
	switch l.Algorithm {
	case fixed:
		return l.Rate - since(history, now.Truncate(per).Add(-1))
	case firstUse:
		var start time.Time
		for _, h := range history {
			if h.at.Sub(start) >= per {
				start = h.at
			}
		}
		if now.Sub(start) >= per {
			return l.Rate
		}
		return l.Rate - since(history, start.Add(-1))
	case sliding:
		return l.Rate - since(history, now.Add(-per))
	}
	least := l.Burst // no period has more than the burst plus its refill
	for _, h := range history {
		elapsed := now.Sub(h.at)
		refill := int64(elapsed/per)*l.Rate + int64(uint64(elapsed%per)*uint64(l.Rate)/uint64(per))
		least = min(least, l.Burst+refill-since(history, h.at.Add(-1)))
	}
	return least
}

// pause lets a random time pass: none, about that of a token, or a good part of the period.
func (w *world) pause(l api.Limit) {
	per := time.Duration(l.Per)
	w.Advance([]time.Duration{0, w.upTo(2 * perToken(l)), w.upTo(per / 20), w.upTo(per / 4)}[w.IntN(4)])
}

func TestACallerWithinTheRateIsNeverDenied(t *testing.T) {
	forAll(t, func(w *world) {
		l := w.anyLimit()
		w.setLimits(l)
		var history []taken
		for range 100 {
			w.pause(l)
			cost := room(l, history, w.Now())
			if cost == 0 {
				continue
			}
			if w.IntN(8) > 0 {
				cost = w.anyCost(cost)
			}
			w.mustPass("k", cost)
			history = append(history, taken{w.Now(), cost})
		}
	})
}

func TestASteadyCallerGetsTheWholeRate(t *testing.T) {
	forAll(t, func(w *world) {
		l := w.anyLimit()
		l.Rate = min(l.Rate, 40)
		w.setLimits(l)
		for range 3*l.Rate + 2 {
			w.mustPass("k", 1)
			w.Advance(perToken(l))
		}
	})
}

func TestAGreedyCallerGetsNoMoreThanTheLimit(t *testing.T) {
	forAll(t, func(w *world) {
		l := w.anyLimit()
		w.setLimits(l)
		var slack int64
		if l.Algorithm == sliding && l.Rate > 128 {
			slack = l.Rate / 50
		}
		var history []taken
		for range 150 {
			w.pause(l)
			cost := w.anyCost(capacity(l)/8 + 1)
			if w.IntN(20) == 0 {
				cost = max(1, w.peek("k").Remaining)
			}
			if !w.take("k", cost).Allowed {
				continue
			}
			if most := room(l, history, w.Now()) + slack; cost > most {
				w.t.Fatalf("%+v: a take of %d passes, but only %d may", l, cost, most)
			}
			history = append(history, taken{w.Now(), cost})
		}
		if periods := int64(w.Now().Sub(history[0].at)/time.Duration(l.Per)) + 2; l.Algorithm == sliding {
			testutil.Between(w.t, "all tokens", since(history, time.Time{}), 1, periods*l.Rate)
		}
	})
}

func TestATakePassesAtItsRetryAfterAndNoSooner(t *testing.T) {
	forAll(t, func(w *world) {
		l := w.anyLimit()
		w.setLimits(l)
		for range 8 {
			w.use(l, "k")
			if w.IntN(2) == 0 {
				l = w.anyLimit()
				w.change(l)
				w.pause(l)
			}
			cost := w.anyCost(capacity(l))
			explained, err := w.c.Explain(w.t.Context(), "p", "k", cost)
			testutil.Must(w.t, err)
			wait := time.Duration(explained.RetryAfterMS) * time.Millisecond
			if wait > 0 {
				if w.IntN(2) == 0 { // otherwise, nothing but the forecast touches the bucket
					d := w.take("k", cost)
					testutil.Between(w.t, "the take's wait", d.RetryAfter, wait-time.Millisecond, wait)
				}
				w.Advance(wait - time.Millisecond)
				if w.take("k", cost).Allowed {
					w.t.Fatalf("%+v: a take of %d passes before its wait of %v is over", l, cost, wait)
				}
				w.Advance(time.Millisecond)
			}
			w.mustPass("k", cost)
		}
	})
}

func TestNoEditMakesAKeyWaitLongerThanItsLimitExplains(t *testing.T) {
	forAll(t, func(w *world) {
		l := w.anyLimit()
		w.setLimits(l)
		for range 8 {
			w.use(l, "k")
			before, owedBefore := l, w.peek("k").RetryAfter
			l = w.anyLimit()
			w.change(l)
			longest := time.Duration(l.Per)
			if l.Algorithm == bucket { // it pays a debt of one burst, and then fills up
				fill := time.Duration(l.Burst) * perToken(l)
				longest = 2 * fill
				if before.Algorithm == bucket {
					longest = max(longest, owedBefore+fill)
				}
			}
			testutil.Between(w.t, fmt.Sprintf("the time until it is full, after %+v became %+v", before, l),
				w.peek("k").ResetAfter, 0, longest+time.Microsecond)
		}
	})
}

func TestAnEditTakesEffectWhetherOrNotTheKeyIsUsed(t *testing.T) {
	forAll(t, func(w *world) {
		l := w.anyLimit()
		w.setLimits(l)
		w.use(l, "k-idle", "k-busy")
		for range 1 + w.IntN(3) {
			l = w.anyLimit()
			w.change(l)
			if d := w.take("k-busy", 1); d.Allowed {
				testutil.Must(w.t, w.c.Refund(w.t.Context(), d))
			}
			w.pause(l)
		}
		idle, busy := w.peek("k-idle"), w.peek("k-busy")
		testutil.Equal(w.t, "tokens of the idle key", idle.Remaining, busy.Remaining)
		testutil.Equal(w.t, "the wait of the idle key", idle.RetryAfter, busy.RetryAfter)
	})
}

func TestAnEditAndItsReversalChangeNoCount(t *testing.T) {
	forAll(t, func(w *world) {
		l := w.anyLimit()
		w.setLimits(l)
		w.use(l, "k")
		before, other := w.peek("k"), w.anyLimit()
		if other.Algorithm == sliding && l.Algorithm == sliding { // a shorter window would forget tokens
			other.Per = l.Per
		}
		w.change(other)
		w.peek("k")
		w.change(l)
		testutil.Equal(w.t, fmt.Sprintf("tokens of %+v after %+v", l, other), w.peek("k").Remaining, before.Remaining)
	})
}

func TestATakeAndItsRefundCancelOut(t *testing.T) {
	forAll(t, func(w *world) {
		l := w.anyLimit()
		w.setLimits(l)
		for range 8 {
			w.use(l, "k")
			if w.IntN(3) == 0 {
				l = w.anyLimit()
				w.change(l)
			}
			before := w.peek("k")
			switch cost := w.anyCost(capacity(l)); {
			case cost <= before.Remaining && w.IntN(2) == 0:
				r, err := w.c.Reserve(w.t.Context(), "p", "k", cost)
				testutil.Must(w.t, err)
				_, err = r.Cancel(w.t.Context())
				testutil.Must(w.t, err)
			case cost <= before.Remaining:
				testutil.Must(w.t, w.c.Refund(w.t.Context(), w.take("k", cost)))
			case l.Algorithm != fixed: // which forfeits the rest of the window when a take waits
				if d := w.take("k", cost, client.MaxWait(day)); d.Allowed {
					testutil.Must(w.t, w.c.Refund(w.t.Context(), d))
				}
			}
			testutil.Equal(w.t, fmt.Sprintf("tokens of %+v", l), w.peek("k").Remaining, before.Remaining)
		}
	})
}

func TestTakesThatWaitAreServedInOrderAndWithinTheLimit(t *testing.T) {
	forAll(t, func(w *world) {
		l := w.anyLimit()
		w.setLimits(l)
		var history []taken
		var last time.Time
		for range 60 {
			w.Advance(w.upTo(perToken(l)).Truncate(time.Microsecond))
			cost := w.anyCost(capacity(l))
			d := w.take("k", cost, client.MaxWait(day))
			if !d.Allowed {
				continue
			}
			at := w.Now().Add(d.Wait)
			if at.Add(time.Microsecond).Before(last) { // waits are rounded up
				w.t.Fatalf("%+v: a take goes ahead at %v, before one that waits until %v", l, at, last)
			}
			last = at
			if most := room(l, history, at.Add(2*time.Microsecond)); cost > most {
				w.t.Fatalf("%+v: a take of %d goes ahead at %v, but only %d may", l, cost, at, most)
			}
			history = append(history, taken{at, cost})
		}
	})
}
