package membucket

import (
	"time"

	"github.com/rlstore/rlstore/internal/wire"
)

// This file has what a leased entry does differently while a nearby cluster is short of tokens:
//
//   - A lease that is open when a fixed window ends counts in the next one, too. So it ends just before, and is only
//     as large as the process is likely to spend until then.
//   - If other processes get the tokens that a denial has promised, each take would ask the cluster, for one
//     token at best. So the process lets tokens gather, and asks for several.

const (
	// raceMemory is for how long tokens gather after each denial, once another process has been faster.
	raceMemory = 5 * time.Second
	// gatherFor is the longest time that they do, and gatherTakes is for how many takes a process then asks.
	gatherFor   = 100 * time.Millisecond
	gatherTakes = 4
)

// scarcity is what a leased entry knows for that.
type scarcity struct {
	scarceUntil instant // the cluster has recently had less than a quarter of the burst

	window       time.Duration // of the binding limit; 0 unless that is a fixed one
	windowEndsAt instant       // or one of its earlier ends
	closeAhead   time.Duration // how long the report of a lease may need

	lastDenial *denial // nil if a lease has been granted since
	racesUntil instant // another process has recently got a token that a denial had promised
}

// noteScarcity learns from the cluster's answer to r. l.mu is held.
func (l *leased) noteScarcity(now instant, r *Request) {
	if r.state.available() < r.state.minBurst/4+1 {
		l.scarceUntil = now.add(3 * min(fillTime(r.state.Set), time.Hour))
	}
	l.window = 0
	limit, trip := &r.state.Set.Limits[r.state.Binding], now.sub(r.createdAt)
	if isFixedWindow(limit) && trip > 0 { // on a clock that stands still, no timer could end a lease in time
		// The reset is at the end of some window, though leases may put it off.
		reset := capped(wire.SpanOfMicros(r.state.Values[r.state.Binding].ResetAfterUS))
		l.window = limit.Window()
		l.windowEndsAt = r.createdAt.add(reset % l.window)
		l.closeAhead = min(l.window/8, trip+5*time.Millisecond)
	}
	if d := l.lastDenial; d != nil && r.granted == 0 && r.cost <= d.minCost && d.retryAt.left(r.createdAt) == 0 {
		l.racesUntil = now.add(raceMemory)
	}
}

// mustCloseAt returns when a lease must end because of its window, or never. l.mu is held.
func (l *leased) mustCloseAt(now instant) instant {
	if l.window == 0 || now >= l.scarceUntil || l.table.trip.ifFar() != 0 {
		return now.add(forever)
	}
	left := l.window - (now.sub(l.windowEndsAt)+l.window)%l.window
	return now.add(max(left-l.closeAhead, time.Millisecond))
}

// horizon returns for how long the next lease should last. l.mu is held.
func (l *leased) horizon(now instant) time.Duration {
	return min(l.quarterTTL(), l.mustCloseAt(now).sub(now)/2)
}

// gathering returns how long tokens gather after a denial, or 0. l.mu is held.
func (l *leased) gathering(now instant) time.Duration {
	if now >= l.racesUntil || isWindow(&l.state.Set.Limits[l.state.Binding]) { // a window's unused tokens are lost
		return 0
	}
	return min(gatherFor, fillTime(l.state.Set)/4)
}

// gatheredNeed returns the fewest tokens to accept for a take. l.mu is held.
func (l *leased) gatheredNeed(now instant, cost int64) int64 {
	span, limit := l.gathering(now), &l.state.Set.Limits[l.state.Binding]
	if span == 0 {
		return cost
	}
	refill := scale(limit.Rate, span, limit.Window())
	return max(cost, min(gatherTakes*cost, refill/2, l.demand.forecast(now, span)))
}
