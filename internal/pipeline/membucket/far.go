package membucket

import (
	"time"

	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/tokenmath"
)

// This file has what a leased entry does differently if the cluster is far away, so that takes don't wait for it:
//
//   - It requests the next lease while it still has a reserve: the tokens for a few round trips. That lease becomes the
//     spare, and is spent after the current one.
//   - It claims enough tokens to last until the next answer, even if that is more than the cluster's fair share.
//   - If the cluster has less than a reserve, there is a shortage. The entry then denies the takes that its leases
//     can't cover, and keeps asking in the background.
//   - If the burst is too small for all that, takes that find no tokens go to the cluster.
//
// None of this affects the limit: every token that is spent comes from a lease, before that lease's deadline.

const (
	// reserveTrips is how many round trips a reserve lasts. One would do if demand and latency were steady.
	reserveTrips = 3
	// minFillTrips is the smallest burst that leases can use up, in round trips of refill. A token counts against the
	// burst while it travels to its holder, waits to be spent, and is reported.
	minFillTrips = 3
)

// reserve returns how many tokens callers will request in the next reserveTrips. It is 0 if the cluster is near. l.mu
// is held.
func (l *leased) reserve(now instant) int64 {
	return l.recentDemand.forecast(now, reserveTrips*l.table.trip.ifFar())
}

// leaseSize returns how many tokens to request for a take of the given cost, and the fewest to accept. l.mu is held.
func (l *leased) leaseSize(now instant, cost int64) (want, need int64) {
	want, need = l.demand.forecast(now, l.horizon(now)), l.gatheredNeed(now, cost)
	if l.table.trip.ifFar() != 0 {
		reserve := l.reserve(now)
		want = max(reserve, scale(want, l.leaseSpan(), l.quarterTTL()))
		need = max(cost, min(reserve*2/3, l.state.available()/2))
	}
	return min(max(need, want), l.state.minBurst), need
}

// leaseSpan returns how long a lease is meant to last. All leases count against the burst, so together they must be
// well below it. l.mu is held.
func (l *leased) leaseSpan() time.Duration { return min(l.quarterTTL(), fillTime(l.state.Set)/4) }

// reviewAt returns when to check whether the current lease is too large. l.mu is held.
func (l *leased) reviewAt() instant {
	return l.requestedAt.add(max(l.leaseSpan(), reserveTrips*l.table.trip.ifFar()))
}

// shrinkIfHoarding exchanges a large lease for a smaller one if demand has dropped, because other processes may need
// its tokens before the window ends. It reports whether it did. l.mu is held.
func (l *leased) shrinkIfHoarding(now instant, a *allowance) bool {
	large := max(l.state.minBurst/20, 16) // fewer tokens are little waste, and a poor sample
	if l.table.trip.ifFar() == 0 || l.pending != nil || now < l.reviewAt() || a.granted < large ||
		a.spent() >= a.granted/4 || a.tokens.Load() < 2*l.reserve(now) {
		return false
	}
	spent := a.spent()
	l.closeLeases(now)
	l.demand = demand{since: l.requestedAt, tokens: spent}
	if spent > 0 {
		l.requestLease(now, 1)
	}
	return true
}

// burstIsSmall reports whether the cluster is so far away that leases alone can't admit the policy's full rate. Takes
// that find no tokens then go to the cluster, which is better than denying them below the limit. l.mu is held.
func (l *leased) burstIsSmall() bool {
	return fillTime(l.state.Set) < minFillTrips*l.table.trip.ifFar()
}

// leaseIfPlenty follows a take that found no tokens, if the burst is small. The take doesn't wait for the lease,
// because waiting takes would reach the cluster in clumps that are larger than the burst. l.mu is held.
func (l *leased) leaseIfPlenty(now instant, cost int64) {
	l.closeLease(now)
	tokens := l.state.available()
	if now.sub(l.askedAt) >= l.quarterTTL() { // the cluster may have more by now
		tokens = l.state.minBurst
	}
	if l.pending == nil && l.isPlenty(now, tokens, cost) {
		l.requestLease(now, cost)
	}
	l.reportEnded(now)
}

// isPlenty reports whether a bucket with these tokens can grant a lease that lasts a round trip, and still allow other
// takes. l.mu is held.
func (l *leased) isPlenty(now instant, tokens, cost int64) bool {
	return tokens >= max(l.reserve(now)/2, 4*cost)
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

// shortage returns the denial for takes that find no tokens after the cluster has answered r. It returns nil if they
// should wait, because the cluster has enough. l.mu is held.
func (l *leased) shortage(now instant, r *Request) *denial {
	trip := l.table.trip.ifFar()
	l.countDemand(now, 0)
	retry := wire.SpanOf(trip) // the next lease may bring tokens
	switch enough := max(r.cost, l.reserve(now)); {
	case r.granted == 0 && r.lease().Need == r.cost: // not just a claim was denied
		retry = max(retry, wire.SpanOfMicros(r.state.Values[r.state.Binding].RetryAfterUS))
	case r.state.available() >= enough && r.availableBefore >= enough: // the latter has bounded the claim
		return nil
	}
	// Ask so that the answer arrives at the retry time, and well before the denial ends. If no answer comes, takes
	// wait for the cluster again, and so find out that it is unavailable.
	d := newDenial(now, r, retry)
	d.until = now.add(min(capped(retry)+reserveTrips*trip, maxDenialAge))
	d.askAt = min(now.add(capped(retry)-trip), max(now, d.until.add(-reserveTrips*trip)))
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
