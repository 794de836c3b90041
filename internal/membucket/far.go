package membucket

import (
	"time"

	"github.com/rlstore/rlstore/internal/tokenmath"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file has what a leased entry does differently if the store is far away, so that takes don't wait for it:
//
//   - It requests the next lease while it still has a reserve: the tokens for a few round trips. That lease becomes the
//     spare, and is spent after the current one.
//   - It claims enough tokens to last until the next answer, even if that is more than the store's fair share.
//   - If the store has less than a reserve, there is a shortage. The entry then denies the takes that its leases can't
//     cover, and keeps asking in the background.
//
// None of this affects the limit: every token that is spent comes from a lease, before that lease's deadline.

const (
	// reserveTrips is how many round trips a reserve lasts. One would do if demand and latency were steady.
	reserveTrips = 3
	// minFillTrips is the smallest burst that leases can use up, in round trips of refill. A token counts against the
	// burst while it travels to its holder, waits to be spent, and is reported.
	minFillTrips = 3
)

// reserve returns how many tokens callers will request in the next reserveTrips. It is 0 if the store is near. l.mu is
// held.
func (l *leased) reserve(now instant) int64 {
	return l.recentDemand.forecast(now, reserveTrips*l.table.trip.ifFar())
}

// leaseSize returns how many tokens to request for a take of the given cost, and the fewest to accept. l.mu is held.
func (l *leased) leaseSize(now instant, cost int64) (want, need int64) {
	want, need = l.demand.forecast(now, l.quarterTTL()), cost
	if l.table.trip.ifFar() != 0 {
		// A reserve and a spare count against the burst too, so leave room for them.
		if lasts := fillTime(l.state.Set) / 4; lasts < l.quarterTTL() {
			want = scale(want, lasts, l.quarterTTL())
		}
		reserve := l.reserve(now)
		want = max(want, reserve)
		if l.burstCoversTrips() {
			need = max(cost, min(reserve, l.state.available())/2)
		}
	}
	return min(max(need, want), l.state.minBurst), need
}

// burstCoversTrips reports whether the store is far away, and leases alone can still admit the policy's full rate.
// With a smaller burst, takes wait for the store, which is better than denying them below the limit. l.mu is held.
func (l *leased) burstCoversTrips() bool {
	trip := l.table.trip.ifFar()
	return trip != 0 && fillTime(l.state.Set) >= minFillTrips*trip
}

// fillTime returns the shortest time in which one of the limits gains its whole burst.
func fillTime(set *wire.LimitSet) time.Duration {
	shortest := forever
	for i := range set.Limits {
		if l := &set.Limits[i]; isWindow(l) {
			shortest = min(shortest, l.Window())
		} else {
			nanos := tokenmath.InflowTime(uint64(l.Rate), uint64(l.PerNS), uint64(l.Burst), 0)
			shortest = time.Duration(min(nanos, uint64(shortest)))
		}
	}
	return shortest
}

// shortage returns the denial for takes that find no tokens after the store has answered r. It returns nil if they
// should wait, because the store has enough. l.mu is held.
func (l *leased) shortage(now instant, r *Request) *denial {
	trip := l.table.trip.ifFar()
	retry := trip // the next lease may bring tokens
	switch left := r.state.available(); {
	case r.granted == 0 && r.lease().Need == r.cost: // not just a claim was denied
		retry = max(trip, fromMicros(r.state.Values[r.state.Binding].RetryAfterUS))
	case left >= max(r.cost, l.reserve(now)):
		return nil
	}
	// Ask so that the answer arrives at the retry time, and well before the denial ends. If no answer comes, takes
	// wait for the store again, and so find out that it is unavailable.
	d := newDenial(now, r, retry)
	d.until = now.add(min(retry+reserveTrips*trip, maxDenialAge))
	d.askAt = min(d.retryAt.add(-trip), max(now, d.until.add(-reserveTrips*trip)))
	return d
}

// askAgain follows a take that was denied in a shortage. It requests a lease if it is time, and reports a lease that
// is used up, which would otherwise count against the burst or the next window.
func (l *leased) askAgain(now instant, cost int64, d *denial) {
	l.denied.Add(cost)
	a := l.fast.allowance.Load()
	usedUp := a != nil && a.tokens.Load() < d.minCost
	ask := now >= d.askAt && !d.asked.Load() && d.asked.CompareAndSwap(false, true)
	if !usedUp && !ask {
		return
	}
	l.mu.Lock()
	defer l.unlockAndSend()
	if l.retired || l.fast.denial.Load() != d {
		return
	}
	l.usedAt = now
	l.countDemand(now, 0)
	if usedUp {
		l.closeLease(now)
	}
	if ask && l.pending == nil {
		l.requestLease(now, cost)
	}
	l.reportEnded(now)
}
