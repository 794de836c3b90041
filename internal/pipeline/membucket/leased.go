package membucket

import (
	"cmp"
	"encoding/binary"
	"slices"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/tokenmath"
)

// leased decides takes from a lease. The lease's tokens are in the allowance of the entry's fast path.
//
// When the allowance runs low, the entry requests the next lease. It replaces the old one, whose
// unspent tokens are returned. If a take needs more than the allowance has, it waits for a new
// lease. In that case the old lease is returned first, in the same batch, so that its tokens
// can be part of the new one.
//
// If a lease expires before the cluster learns what was spent, all of it stays charged. So the entry ends
// each lease early. Times are fractions of the TTL:
//
//	0    the entry requests as many tokens as it expects to need until 1/4
//	1/2  it replaces the lease, or returns it
//	3/4  it stops spending from the lease, even if the next one is late
//	1    the lease expires in the cluster
//
// If the key has meters, a lease also ends with their window, and a late report still counts as usage.
//
// If the cluster is far away, the entry plans ahead: see far.go. If it is near and short of tokens, see scarce.go.
type leased struct {
	*entry // its mu guards the other fields

	// The current lease, if there is an allowance.
	id          wire.HoldID
	requestedAt instant
	ttl         time.Duration // after an edit, it differs from the policy's
	windowEnd   instant       // see [windowEndOf]
	counted     int64         // spent tokens already added to the demand
	lastTokens  int64         // tokens left at the last maintenance

	metered bool        // the key has meters, according to its last lease; a denial doesn't say
	askedAt instant     // when the last lease was requested
	spare   *spareLease // if set, there is an allowance, and no denial in the fast path

	// The tokens that the cluster has beside the leases: those of its last answer, less what it is expected to have
	// charged since.
	clusterHas int64

	scarcity
	demand       demand
	recentDemand demand       // of the last few round trips; only if the cluster is far away
	denied       atomic.Int64 // tokens denied in a shortage, and not yet added to the demand
	unreported   []endedLease // leases whose spending the cluster doesn't know about yet
}

// spareLease is a lease that waits until the current one is used up.
type spareLease struct {
	request  *Request
	ttl      time.Duration
	arrived  instant
	shortage *denial // applies once this lease is used up too; may be nil
}

// endedLease is a lease that this process no longer spends from.
type endedLease struct {
	id      wire.HoldID
	spent   int64
	expires instant // when to stop reporting it

	receipts *receipts // of its takes, or nil
	unknown  bool      // the cluster doesn't have it, so a restore may have erased it
}

// endedLeaseOf returns a lease for the next report. The cluster may have granted it late, so it may last for twice its
// TTL.
func endedLeaseOf(id wire.HoldID, spent int64, requestedAt instant, ttl time.Duration, metered bool) endedLease {
	e := endedLease{id: id, spent: spent, expires: requestedAt.add(2 * ttl)}
	if metered {
		e.expires = e.expires.add(wire.LateReports)
	}
	return e
}

// maxDenialAge bounds how long it takes denied callers to notice a refund, a reset or an edited
// policy.
const maxDenialAge = time.Second

func newLeased(e *entry, now instant) (_ *leased, firstMaintenance instant) {
	l := &leased{entry: e, metered: e.state.hasMeters(), clusterHas: e.state.available()}
	l.demand.add(now, l.quarterTTL(), 1)
	return l, now.add(l.quarterTTL())
}

// quarterTTL returns a quarter of the next lease's lifetime, which is how often maintenance runs.
func (l *leased) quarterTTL() time.Duration { return reportInterval(l.state.Set) }

// take decides a take, and renews the lease if it is running low.
func (l *leased) take(now instant, cost int64) (d Decision) {
	if !l.fast.take(now, cost, &d) {
		return l.takeOrRequest(now, cost)
	}
	if d.Verdict == Denied {
		if n := l.fast.denial.Load(); n != nil && n.askAt != 0 {
			l.askAgain(now, cost, n)
		} else if d.guessed {
			l.denied.Add(cost)
		}
	} else if a := l.fast.allowance.Load(); a != nil && a.tokens.Load() < a.renewBelow && !a.renewed.Load() {
		l.renew(now, a, cost)
	}
	return d
}

// takeOrRequest decides a take that the fast path could not.
func (l *leased) takeOrRequest(now instant, cost int64) (d Decision) {
	l.mu.Lock()
	defer l.unlockAndSend()
	if l.fast.take(now, cost, &d) { // a new lease has arrived in the meantime
		return d
	}
	if l.retired {
		return l.retire(now)
	}
	if cost > l.state.minBurst {
		return Decision{Verdict: Undecided}
	}
	l.usedAt = now
	if l.spare != nil {
		l.closeLease(now)
		defer l.reportEnded(now) // unless a request for a lease does
		if l.fast.take(now, cost, &d) {
			l.renewIfLow(now, cost)
			return d
		}
	}
	l.countDemand(now, cost)
	if l.table.trip.outlasts(now, fromMillis(l.state.Set.LeaseTTLMS)) {
		return Decision{Verdict: Undecided}
	}
	if l.burstIsSmall() {
		l.leaseIfPlenty(now, cost)
		return Decision{Verdict: Undecided}
	}
	if l.pending == nil {
		if l.fast.allowance.Load() == nil && l.demand.forecast(now, l.quarterTTL()) < 2*cost {
			return Decision{Verdict: Undecided} // a lease is unlikely to serve a second take
		}
		l.closeLease(now)
		l.requestLease(now, cost)
	}
	return Decision{Verdict: Pending, request: l.pending, cost: cost}
}

func (l *leased) refund(now instant, tokens int64, c *wire.Charge) (d Decision) {
	if a := l.fast.allowance.Load(); a != nil && now < a.until && (c == nil || a.receipts.hasIssued(c)) {
		if left, ok := a.refund(tokens); ok {
			a.allow(now, left, &d)
			d.Refunded = tokens
			l.fast.denial.Store(nil)
		}
	}
	return d
}

// hasPlenty reports whether the cluster has so many tokens for a take that it won't miss those in the lease. Returning
// the lease for each such take would leave a hot key to the cluster. Half the burst must remain, because other
// processes may have taken tokens since the cluster's last answer. l.mu is held.
func (l *leased) hasPlenty(_ instant, cost int64) bool {
	plenty := l.clusterHas - l.state.minBurst/2
	if l.pending != nil {
		plenty -= l.pending.leaseOp().Cost
	}
	return cost <= plenty
}

func (l *leased) expect(_ instant, cost int64) { l.clusterHas -= cost }

// makeWay first finds out whether the cluster answers, because a lease that has ended is of no use in an outage. The
// decision then flushes the key. l.mu is held.
func (l *leased) makeWay(now instant) Decision {
	if l.fast.allowance.Load() == nil {
		return l.retire(now)
	}
	r := l.newRequest(now)
	r.Ops = append(r.Ops, wire.Op{Kind: wire.Peek, Key: l.key})
	return Decision{Verdict: Pending, request: r}
}

// learn notices that others have taken tokens. It never raises a number, because further takes may be on their way. l.mu
// is held.
func (l *leased) learn(_ instant, _ *wire.Op, _ *wire.LimitSet, res *wire.Result) {
	for _, v := range res.Limits {
		l.clusterHas = min(l.clusterHas, v.Remaining)
	}
	if a := l.fast.allowance.Load(); a != nil && a.binding < len(res.Limits) {
		a.otherTokens.Store(min(a.otherTokens.Load(), res.Limits[a.binding].Remaining))
	}
}

// renew requests the next lease when an allowance runs low, at most once per allowance.
func (l *leased) renew(now instant, a *allowance, cost int64) {
	if !a.renewed.CompareAndSwap(false, true) {
		return
	}
	l.mu.Lock()
	defer l.unlockAndSend()
	l.renewIfLow(now, cost)
}

// renewIfLow requests the next lease if the allowance is low. cost is that of the last take. l.mu is held.
func (l *leased) renewIfLow(now instant, cost int64) {
	a := l.fast.allowance.Load()
	if l.retired || l.pending != nil || l.spare != nil || a == nil || a.tokens.Load() >= a.renewBelow {
		return
	}
	if d := l.fast.denial.Load(); d != nil && now < cmp.Or(d.askAt, d.until) {
		return
	}
	l.usedAt = now
	l.countDemand(now, 0)
	if l.burstIsSmall() && !l.isPlenty(now, l.state.available(), cost) {
		return
	}
	if l.table.trip.ifFar() == 0 {
		cost = 1 // a larger take can wait for its own lease
	}
	l.requestLease(now, cost)
}

// countDemand adds wanted tokens to the demand, plus those spent or denied since the last call. l.mu is held.
func (l *leased) countDemand(now instant, wanted int64) {
	wanted += min(max(0, l.denied.Swap(0)), api.MaxCost)
	if a := l.fast.allowance.Load(); a != nil {
		spent := a.spent()
		wanted += spent - l.counted
		l.counted = spent
	}
	l.demand.add(now, l.quarterTTL(), wanted)
	// These tokens may be older than the short horizon, so add them before they fade.
	l.recentDemand.add(now, forever, wanted)
	l.recentDemand.add(now, reserveTrips*max(farAway, l.table.trip.ifFar()), 0)
}

// requestLease requests a lease that covers at least a take of the given cost, and reports leases that have ended.
// l.mu is held, and l.pending and l.spare are nil.
func (l *leased) requestLease(now instant, cost int64) {
	want, need := l.leaseSize(now, cost)
	r := l.newReport(now)
	r.Ops = append(r.Ops, wire.Op{
		Kind: wire.Lease, Key: l.key, Cost: want, WantsReceipt: true,
		Hold: &wire.HoldArgs{ID: l.table.newLeaseID(l.key), TTLMS: l.state.Set.LeaseTTLMS, Need: need},
	})
	r.cost, r.availableBefore = cost, l.state.available()
	l.askedAt = now
	l.pending = r
}

// newReport starts a request that reports the leases that have ended. l.mu is held.
func (l *leased) newReport(now instant) *Request {
	r := l.newRequest(now)
	l.dropExpired(now)
	r.reports, l.unreported = l.unreported, nil
	for _, e := range r.reports {
		r.Ops = append(r.Ops, l.reportOf(&e))
	}
	return r
}

// reportOf returns the operation that reports a lease. For one that the cluster doesn't know, that is a sync, which the
// cluster ignores unless a restore has erased the lease. So a commit whose answer was lost doesn't count twice.
func (l *leased) reportOf(e *endedLease) wire.Op {
	if !e.unknown {
		return wire.Op{Kind: wire.CommitHold, Cost: e.spent, Hold: &wire.HoldArgs{ID: e.id}}
	}
	return wire.Op{
		Kind: wire.Sync, Key: l.key, Cost: e.spent, Instance: l.table.instance, WantsReceipt: true,
		Receipt: e.receipts.issue(e.spent).receipt, SpentAt: e.receipts.charge.At,
	}
}

// dropExpired forgets the unreported leases that have expired in the cluster. l.mu is held.
func (l *leased) dropExpired(now instant) {
	l.unreported = slices.DeleteFunc(l.unreported, func(e endedLease) bool {
		if now >= e.expires {
			l.table.giveUpOn(l.policy, e.spent, l.metered)
		}
		return now >= e.expires
	})
}

// reportEnded reports ended leases, if there are any. l.mu is held.
func (l *leased) reportEnded(now instant) {
	l.dropExpired(now)
	if len(l.unreported) > 0 {
		l.newReport(now)
	}
}

// closeLease ends the current lease, if there is one. The spare takes its place. l.mu is held.
func (l *leased) closeLease(now instant) {
	a := l.fast.allowance.Load()
	if a == nil {
		return
	}
	l.countDemand(now, 0)
	l.fast.allowance.Store(nil)
	spent := a.close()
	l.demand.add(now, l.quarterTTL(), spent-l.counted)
	ended := endedLeaseOf(l.id, spent, l.requestedAt, l.ttl, a.state.hasMeters())
	ended.receipts = a.receipts
	l.unreported = append(l.unreported, ended)
	l.table.addToStats(&l.table.stats.Spent, spent)
	if s := l.spare; s != nil {
		l.spare = nil
		l.startLease(now, s)
	}
}

// closeLeases ends the current lease and the spare. l.mu is held.
func (l *leased) closeLeases(now instant) {
	if s := l.spare; s != nil {
		l.spare = nil
		r := s.request
		l.unreported = append(l.unreported, endedLeaseOf(r.lease().ID, 0, r.createdAt, s.ttl, r.state.hasMeters()))
	}
	l.closeLease(now)
}

// handleResult keeps unanswered reports for later. It starts a granted lease, or gives it back if it is unusable.
func (l *leased) handleResult(now instant, r *Request) {
	for i, ended := range r.reports {
		if !r.answered[i] {
			l.unreported = append(l.unreported, ended)
		}
	}
	l.unreported = append(l.unreported, r.unknown...)
	if r.leaseOp().Kind != wire.Lease {
		if r.unknown != nil {
			l.reportEnded(now)
		}
		return
	}
	l.table.addToStats(&l.table.stats.Granted, r.granted)
	hold := r.lease()
	ttl := fromMillis(hold.TTLMS)
	if r.granted > 0 { // the cluster cuts a lease to the policy's lease_ttl, which an edit may have lowered
		ttl = min(ttl, cmp.Or(fromMillis(r.state.Set.LeaseTTLMS), ttl))
		l.metered = r.state.hasMeters()
	}
	failed := r.failed()
	if r.state != nil {
		l.table.trip.add(now, now.sub(r.createdAt))
		l.noteScarcity(now, r)
	}
	usable := r.granted > 0 && now < min(spendUntil(r.createdAt, ttl), windowEndOf(r)) && !l.retired &&
		l.hasModeOf(r.state.Set)
	if !usable && (r.granted > 0 || failed && !r.notApplied) {
		// The cluster may have granted the lease; nothing was spent from it.
		l.unreported = append(l.unreported, endedLeaseOf(hold.ID, 0, r.createdAt, ttl, l.metered))
	}
	switch {
	case failed && !r.rejected:
		return // a later request reports the lease
	case l.retired, r.rejected, !l.hasModeOf(r.state.Set):
		l.retire(now)
	default:
		if r.state.Set.Revision != l.state.Set.Revision {
			l.closeLease(now)
		}
		l.setState(r.state)
		l.clusterHas = r.state.available()
		denial := l.denialAfter(now, r)
		if usable {
			l.addLease(now, &spareLease{r, ttl, now, denial})
		} else if r.granted == 0 {
			l.fast.denial.Store(denial)
		}
	}
	l.reportEnded(now)
}

// spendUntil returns when a process must stop spending from a lease.
func spendUntil(requestedAt instant, ttl time.Duration) instant { return requestedAt.add(ttl / 4 * 3) }

// windowEndOf returns when the window of a granted lease ends at the earliest, or never if its key has no meters.
func windowEndOf(r *Request) instant {
	left := forever
	if w := r.state.windows; w.Step != 0 {
		left = min(left, time.Duration(w.End-w.Now))
		left -= left / 1000 // this clock may be slow
	}
	return r.createdAt.add(left)
}

// renewAt returns when to replace the current lease, however many tokens it has left. l.mu is held.
func (l *leased) renewAt() instant {
	return min(l.requestedAt.add(l.ttl/2), spendUntil(l.requestedAt, l.ttl).add(-2*l.table.trip.ifFar()))
}

// addLease replaces the current lease with a new one. If the cluster is far away and the current lease is still good,
// the new one becomes the spare instead. l.mu is held.
func (l *leased) addLease(now instant, s *spareLease) {
	a := l.fast.allowance.Load()
	if a != nil && l.table.trip.ifFar() != 0 && a.tokens.Load() >= s.request.cost && now < min(l.renewAt(), a.until) {
		l.spare = s
		l.fast.denial.Store(nil)
		return
	}
	l.closeLease(now)
	l.startLease(now, s)
}

// startLease starts spending from a lease. There must be no other. l.mu is held.
func (l *leased) startLease(now instant, s *spareLease) {
	r := s.request
	v := r.state.Values[r.state.Binding]
	a := &allowance{
		source: wire.FromLease, until: min(spendUntil(r.createdAt, s.ttl), windowEndOf(r)), receipts: r.receipts,
		granted: r.granted, renewBelow: max(r.granted/4, l.reserve(now)),
		state: r.state, binding: r.state.Binding, resetAt: countdown{s.arrived, wire.SpanOfMicros(v.ResetAfterUS)},
	}
	a.tokens.Store(r.granted)
	a.otherTokens.Store(v.Remaining)
	edited := s.ttl != l.ttl
	l.id, l.requestedAt, l.ttl, l.windowEnd = r.lease().ID, r.createdAt, s.ttl, min(windowEndOf(r), l.mustCloseAt(now))
	if l.table.trip.ifFar() != 0 {
		l.scheduleMaintenance(now, min(l.reviewAt(), l.renewAt(), l.windowEnd))
	} else if edited || l.windowEnd < now.add(s.ttl/4) { // the timer may be too late for this lease
		l.scheduleMaintenance(now, min(r.createdAt.add(s.ttl/4), l.windowEnd))
	}
	l.counted = 0
	l.lastTokens = r.granted
	l.fast.denial.Store(nil) // so that no take is denied before the allowance is there
	l.fast.allowance.Store(a)
	l.fast.denial.Store(s.shortage)
}

// denialAfter returns the denial for takes that find no tokens after the cluster has answered r, or nil. l.mu is held.
func (l *leased) denialAfter(now instant, r *Request) (d *denial) {
	switch far := l.table.trip.ifFar() != 0; {
	case far && !l.burstIsSmall():
		d = l.shortage(now, r)
	case !far && r.granted == 0 && l.fast.allowance.Load() == nil: // or the wait could be for its own lease
		d = newDenial(now, r, wire.SpanOfMicros(r.state.Values[r.state.Binding].RetryAfterUS))
		if span := l.gathering(now); span > 0 {
			d = newDenial(now, r, max(d.retryAt.length, wire.SpanOf(span)))
			d.gathers = true
		}
	}
	l.lastDenial = d
	if d != nil {
		d.receipts = forNothingIf(l.metered, wire.FromLease)
	}
	return d
}

// newDenial returns a denial for the take that caused r, and for those that are larger.
func newDenial(now instant, r *Request, retry wire.Span) *denial {
	v := r.state.Values[r.state.Binding]
	retry = max(1, retry)
	return &denial{
		source: wire.FromLease, minCost: r.cost, maxCost: r.state.minBurst,
		state: r.state, binding: r.state.Binding, left: min(v.Remaining, r.cost-1),
		perToken: timePerToken(&r.state.Set.Limits[r.state.Binding]),
		retryAt:  countdown{now, retry}, until: now.add(min(retry.Duration(), maxDenialAge)),
		resetAt: countdown{now, wire.SpanOfMicros(v.ResetAfterUS)},
	}
}

// maintain renews or closes an aging lease.
func (l *leased) maintain(now instant) instant {
	next := now.add(l.quarterTTL())
	a := l.fast.allowance.Load()
	if a == nil {
		l.reportEnded(now)
		return next
	}
	next = now.add(l.ttl / 4)
	l.countDemand(now, 0)
	if left := a.tokens.Load(); left != l.lastTokens {
		l.lastTokens, l.usedAt = left, now
	}
	switch {
	case now.sub(l.usedAt) >= l.ttl/2:
		l.closeLeases(now)
	case now >= l.windowEnd:
		l.closeLease(now)
	case l.shrinkIfHoarding(now, a):
	case now < l.renewAt():
		next = min(next, l.renewAt())
	case l.spare != nil:
		l.closeLease(now)
		next = min(next, l.renewAt())
	case now >= a.until:
		l.closeLease(now)
	case l.pending != nil: // the next lease is on its way
	case l.demand.forecast(now, l.quarterTTL()) > 1:
		l.requestLease(now, 1)
	default:
		l.closeLease(now)
	}
	l.reportEnded(now)
	if l.fast.allowance.Load() != nil {
		next = min(next, l.windowEnd)
	}
	return next
}

// stop gives the leases back.
func (l *leased) stop(now instant) {
	l.closeLeases(now)
	l.fast.denial.Store(nil)
	l.reportEnded(now)
}

func (l *leased) hasUnreported() bool { return len(l.unreported) > 0 }

func (l *leased) unreportedTokens() (tokens int64) {
	for _, e := range l.unreported {
		tokens += e.spent
	}
	return tokens
}

func (l *leased) hasMeters() bool { return l.metered }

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
