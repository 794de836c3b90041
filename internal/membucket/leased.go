package membucket

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/tokenmath"
	"github.com/rlstore/rlstore/internal/wire"
)

// In leased mode, the allowance of the entry's fast path holds the tokens of a lease.
//
// When the allowance runs low, the entry requests the next lease. It replaces the old one, whose
// unspent tokens are returned. If a take needs more than the allowance has, it waits for a new
// lease. In that case the old lease is returned first, in the same batch, so that its tokens
// can be part of the new one.
//
// If a lease expires before the store learns what was spent, all of it counts as spent. So the entry ends
// each lease early. Times are fractions of the TTL:
//
//	0    the entry requests as many tokens as it expects to need until 1/4
//	1/2  it replaces the lease, or returns it
//	3/4  it stops spending from the lease, even if the next one is late
//	1    the lease expires in the store

// leasedState is the part of an [entry] that only leased mode uses. entry.mu guards it.
type leasedState struct {
	demand     demand
	lastTokens int64        // tokens left in the allowance at the last maintenance
	unreported []endedLease // leases whose spending the store doesn't know about yet
	reporting  int          // requests under way that only report leases that have ended
}

// endedLease is a lease that this process no longer spends from.
type endedLease struct {
	id      wire.HoldID
	spent   int64
	expires instant // when to stop reporting it: after twice the TTL, because the store may have granted it late
}

// maxDenialAge bounds how long it takes denied callers to notice a refund, a reset or an edited
// policy.
const maxDenialAge = time.Second

// ttl returns the lifetime of a lease.
func (e *entry) ttl() time.Duration { return fromMillis(e.state.Set.LeaseTTLMS) }

// quarterTTL returns a quarter of a lease's life. An entry is maintained that often.
func (e *entry) quarterTTL() time.Duration { return e.ttl() / 4 }

// takeLeased decides a take that the fast path could not.
func (e *entry) takeLeased(now instant, cost int64) Decision {
	e.mu.Lock()
	defer e.unlockAndSend()
	if d, ok := e.fastPath.take(now, cost); ok { // a new lease has arrived in the meantime
		return d
	}
	if e.retiring || cost > e.state.minBurst {
		return Decision{Verdict: Undecided}
	}
	e.usedAt = now
	e.countDemand(now, cost)
	if e.pending == nil {
		if e.allowance.Load() == nil && e.demand.forecast(now, e.quarterTTL()) < 2*cost {
			return Decision{Verdict: Undecided} // a lease is unlikely to serve a second take
		}
		e.closeLease(now)
		e.requestLease(now, cost)
	}
	return Decision{Verdict: AwaitLease, request: e.pending, cost: cost}
}

// renew requests the next lease when an allowance runs low, at most once per allowance.
func (e *entry) renew(now instant, a *allowance) {
	if !a.renewed.CompareAndSwap(false, true) {
		return
	}
	e.mu.Lock()
	defer e.unlockAndSend()
	if e.retiring || e.pending != nil || e.allowance.Load() != a {
		return
	}
	if d := e.denial.Load(); d != nil && now < d.until {
		return
	}
	e.usedAt = now
	e.countDemand(now, 0)
	e.requestLease(now, 1)
}

// countDemand adds wanted tokens to the demand, plus those spent since the last call. e.mu is held.
func (e *entry) countDemand(now instant, wanted int64) {
	if a := e.allowance.Load(); a != nil {
		spent := a.spent()
		wanted += spent - a.counted
		a.counted = spent
	}
	e.demand.add(now, e.quarterTTL(), wanted)
}

// requestLease requests a lease of at least need tokens, and reports leases that have ended.
// e.mu is held, and e.pending is nil.
func (e *entry) requestLease(now instant, need int64) {
	want := min(max(need, e.demand.forecast(now, e.quarterTTL())), e.state.minBurst)
	r := e.newRequest(now, e.flushUnreported(now))
	r.need = need
	r.Ops = append(r.Ops, wire.Op{
		Kind: wire.Lease, Key: e.key, Cost: want,
		Hold: &wire.Hold{ID: e.table.newLeaseID(e.key), TTLMS: e.state.Set.LeaseTTLMS, Need: need},
	})
	e.queuePending(r)
}

// flushUnreported returns the ended leases to report. It drops those that have expired in the
// store. e.mu is held.
func (e *entry) flushUnreported(now instant) []endedLease {
	expired := func(l endedLease) bool { return now >= l.expires }
	ended := slices.DeleteFunc(e.unreported, expired)
	e.unreported = nil
	return ended
}

// reportEnded reports ended leases, if there are any. e.mu is held.
func (e *entry) reportEnded(now instant) {
	if ended := e.flushUnreported(now); len(ended) > 0 {
		e.reporting++
		e.outbox = append(e.outbox, e.newRequest(now, ended))
	}
}

// closeLease ends the current lease, if there is one. e.mu is held.
func (e *entry) closeLease(now instant) {
	a := e.allowance.Load()
	if a == nil || e.mode != wire.ModeLeased {
		return
	}
	e.countDemand(now, 0)
	e.allowance.Store(nil)
	spent := a.close()
	e.demand.add(now, e.quarterTTL(), spent-a.counted)
	e.unreported = append(e.unreported, endedLease{a.id, spent, a.requestedAt.add(2 * e.ttl())})
	e.table.addToStats(&e.table.stats.Spent, spent)
}

// handleLeaseResult starts the granted lease, or returns it if it can't be used. e.mu is held.
func (e *entry) handleLeaseResult(now instant, r *Request) {
	e.table.addToStats(&e.table.stats.Granted, r.granted)
	hold := r.Ops[r.leaseOrSync].Hold
	ttl := fromMillis(hold.TTLMS)
	until := r.createdAt.add(ttl / 4 * 3)
	failed := r.failed()
	usable := r.granted > 0 && now < until && !e.retiring && e.matchesPolicy(r.state.Set)
	if !usable && (r.granted > 0 || failed) {
		// The store may have granted the lease; nothing was spent from it.
		e.unreported = append(e.unreported, endedLease{hold.ID, 0, r.createdAt.add(2 * ttl)})
	}
	switch {
	case failed:
		return // a later request reports the lease
	case r.rejected || !e.matchesPolicy(r.state.Set):
		e.remove(now)
	default:
		e.update(now, r.state)
		if usable {
			e.startLease(now, r, until)
		} else if r.granted == 0 {
			e.cacheDenial(now, r)
		}
	}
	e.reportEnded(now)
}

// startLease replaces the current lease with a new one. e.mu is held.
func (e *entry) startLease(now instant, r *Request, until instant) {
	e.closeLease(now)
	v := r.state.Values[r.state.Binding]
	a := &allowance{
		source: wire.FromLease, id: r.Ops[r.leaseOrSync].Hold.ID, requestedAt: r.createdAt, until: until,
		granted: r.granted, renewBelow: r.granted / 4, otherTokens: v.Remaining,
		state: r.state, binding: r.state.Binding, resetAt: now.add(fromMicros(v.ResetAfterUS)),
	}
	a.tokens.Store(r.granted)
	e.lastTokens = r.granted
	e.denial.Store(nil)
	e.allowance.Store(a)
}

// cacheDenial caches the denial of a lease. It also applies to takes of at least the same size. e.mu is held.
func (e *entry) cacheDenial(now instant, r *Request) {
	v := r.state.Values[r.state.Binding]
	retry := max(1, fromMicros(v.RetryAfterUS))
	e.denial.Store(&denial{
		source: wire.FromLease, minCost: r.need, maxCost: r.state.minBurst,
		state: r.state, binding: r.state.Binding, left: v.Remaining,
		perToken: timePerToken(&r.state.Set.Limits[r.state.Binding]),
		retryAt:  now.add(retry), until: now.add(min(retry, maxDenialAge)),
		resetAt: now.add(fromMicros(v.ResetAfterUS)),
	})
}

// maintainLeased renews or closes an aging lease, and ends an idle entry. It returns when to run again.
// e.mu is held.
func (e *entry) maintainLeased(now instant) instant {
	next := now.add(e.quarterTTL())
	a := e.allowance.Load()
	if a == nil {
		allSettled := e.pending == nil && e.reporting == 0 && len(e.unreported) == 0
		if allSettled && now.sub(e.usedAt) >= e.ttl()/2 && e.localFullAt(now) <= now {
			e.remove(now)
		}
		e.reportEnded(now)
		return next
	}
	e.countDemand(now, 0)
	if left := a.tokens.Load(); left != e.lastTokens {
		e.lastTokens, e.usedAt = left, now
	}
	half := a.requestedAt.add(e.ttl() / 2)
	switch {
	case now >= a.until || now.sub(e.usedAt) >= e.ttl()/2:
		e.closeLease(now)
	case now < half:
		next = min(next, half)
	case e.pending != nil: // the next lease is on its way
	case e.demand.forecast(now, e.quarterTTL()) > 1:
		e.requestLease(now, 1)
	default:
		e.closeLease(now)
	}
	e.reportEnded(now)
	return next
}

// stopLeased returns the lease. e.mu is held.
func (e *entry) stopLeased(now instant) {
	e.closeLease(now)
	e.denial.Store(nil)
	e.reportEnded(now)
}

// newLeaseID returns a new id for a lease on key.
func (t *Table) newLeaseID(key string) wire.HoldID {
	var random [14]byte
	binary.LittleEndian.PutUint64(random[:], t.cfg.Random())
	binary.LittleEndian.PutUint64(random[6:], t.cfg.Random())
	return wire.NewHoldID(key, random)
}

// demand estimates how many tokens callers will request within the next horizon, based on roughly the
// previous horizon.
type demand struct {
	since  instant
	tokens int64 // requested since then, at most api.MaxCost
}

// add records requested tokens. A refund is negative.
func (d *demand) add(now instant, horizon time.Duration, tokens int64) {
	if d.since == 0 {
		d.since = now
	}
	if elapsed := now.sub(d.since); elapsed > 2*horizon {
		d.tokens = scale(d.tokens, horizon, elapsed)
		d.since = now.add(-horizon)
	}
	d.tokens = min(max(0, d.tokens+tokens), api.MaxCost)
}

// forecast returns the tokens that callers will request within the next horizon if the rate
// stays the same. A short sample is unreliable, so the result is at most maxGrowth times
// what was measured.
func (d *demand) forecast(now instant, horizon time.Duration) int64 {
	elapsed := max(1, now.sub(d.since))
	return min(scale(d.tokens, horizon, elapsed), maxGrowth*d.tokens)
}

// maxGrowth is high enough to follow rising demand within a few leases, and low enough that
// a single burst does not leave many tokens unused in a lease.
const maxGrowth = 4

// scale returns n*num/den, capped at [api.MaxCost].
func scale(n int64, num, den time.Duration) int64 {
	tokens, _ := tokenmath.Inflow(uint64(n), uint64(den), uint64(num), 0)
	return int64(min(tokens, api.MaxCost))
}
