package check

import (
	"cmp"
	"math"
	"slices"
	"sort"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/oracle"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file checks takes that were decided without the log: from a lease, a soft bucket, or by an outage fallback.

// mayHaveBeenSent reports whether a take that was decided elsewhere may also be in the log. Takes from a lease and
// cached denials are never sent.
func (op *Op) mayHaveBeenSent() bool {
	return op.offLog() && op.Answer.Source != api.SourceLease && !op.isRemembered()
}

// isInternal reports whether a place belongs to an operation that a node or client sends on its own, such as
// getting a lease. It may arrive after its policy has become strict.
func (c *checker) isInternal(p *place) bool {
	if p.Op.Kind == wire.Lease || p.Op.Kind == wire.Sync {
		return c.catalog.HadMemoryMode(p.Op.Set.Policy)
	}
	return p.Lease != nil && c.catalog.HadMemoryMode(p.Lease.Policy)
}

// checkOffLog checks that the policy allows the source, that no lease was overspent, and that no interval admitted
// more than the mode promises.
func (c *checker) checkOffLog() {
	type bucket struct {
		oracle.BucketName
		revision uint64 // see stableSince
	}
	leases := c.leases()
	takes := map[bucket][]*Op{}
	refundedOrReset := map[oracle.BucketName]bool{} // these may allow more than their limit
	hasOffLogTake := map[oracle.BucketName]bool{}
	refunds := map[oracle.BucketName]int64{} // tokens that may have gone back into a lease
	for _, op := range c.History.Ops {
		name := oracle.BucketName{Policy: op.Policy, Key: op.Key}
		if op.Outcome != NotApplied && (op.Kind == wire.Refund || op.Kind.Overwrites()) {
			refundedOrReset[name] = true
			if op.Kind == wire.Refund { // it also goes to the pool, where other keys can take it
				refundedOrReset[name.Pool()] = true
			}
		}
		if op.Kind == wire.Refund && (op.Outcome == Unknown || op.offLog()) {
			refunds[name] += op.cost()
		}
	}
	banned := c.bannedTakes()
	type charge struct {
		oracle.BucketName
		position
	}
	isCounted := map[charge]bool{} // a repeated request ID gets the same take again
	for _, op := range c.History.Ops {
		name := oracle.BucketName{Policy: op.Policy, Key: op.Key}
		if op.Kind != wire.Take || op.Outcome != Done || op.isRemembered() {
			continue
		}
		a := op.Answer
		overflowed := a.Overflowed() // such a take doesn't count against the key's own bucket
		if op.offLog() {
			hasOffLogTake[name] = hasOffLogTake[name] || !op.skipsLimits()
			if !c.mayDecide(op, banned[op]) {
				c.add(WrongSource, "%s was decided by the source %q, but its policy doesn't allow that", op, a.Source)
				continue
			}
			// The commit of a denied take refers to a denial, or to a lease that was too small.
			if a.Source == api.SourceLease && a.Allowed {
				l := leases[op.position()]
				c.spend(l, op, refunds[name])
				overflowed = l != nil && l.Answer.Overflowed()
			}
		} else if op.RequestID != "" {
			charged := charge{name, op.position()}
			if isCounted[charged] {
				continue
			}
			isCounted[charged] = true
		}
		byRule := a.Source == api.SourceOpen || a.Source == api.SourceLocal || op.skipsLimits()
		if a.WithinLimits() && !byRule && !overflowed {
			b := bucket{name, c.stableSince(op)}
			takes[b] = append(takes[b], op)
		}
	}
	for b, ops := range takes {
		if set := c.setOf(ops[0]); set != nil && hasOffLogTake[b.BucketName] && !refundedOrReset[b.BucketName] {
			limits := set.Limits
			if refundedOrReset[b.Pool()] {
				limits = limits[:len(limits)-set.Pool]
			}
			for _, l := range limits {
				if !l.Shadow {
					c.checkIntervals(set.Mode, &l, ops)
				}
			}
		}
	}
}

// stableSince returns the oldest revision since which the key of an answer has had the same limits, and has not been
// soft. Edits of other fields, such as lease_ttl, must not let more through.
func (c *checker) stableSince(op *Op) uint64 {
	now, since := c.setOf(op), op.Answer.Revision
	for r := since; r > 0 && now != nil && now.Mode != wire.ModeSoft; r-- {
		if old := c.catalog.Set(op.Policy, op.Key, r); old != nil {
			if old.Mode == wire.ModeSoft || !old.SameLimits(now) {
				break
			}
			since = r
		}
	}
	return since
}

// bannedTakes returns all budgets of the takes whose answers say that an override denies one of their keys.
func (c *checker) bannedTakes() map[*Op]bool {
	isBanned := func(op *Op) bool {
		if op.Outcome != Done || op.Kind != wire.Take || op.Answer.Source != api.SourceOverride {
			return false
		}
		set := c.setOf(op)
		return set != nil && set.Action == wire.Deny
	}
	banned := map[*Op]bool{}
	for _, op := range c.History.Ops {
		if slices.ContainsFunc(op.Budgets(), isBanned) {
			for _, budget := range op.Budgets() {
				banned[budget] = true
			}
		}
	}
	return banned
}

// mayDecide reports whether the policy allows the source of an answer. Without a bucket, a take is denied only if it is
// banned.
func (c *checker) mayDecide(op *Op, banned bool) bool {
	isRight := op.Answer.Allowed != banned
	doc := c.catalog.Policy(op.Policy, op.Answer.Revision)
	if doc == nil {
		return false
	}
	switch op.Answer.Source {
	case api.SourceLease:
		return doc.Mode == "leased" || doc.Mode == "auto"
	case api.SourceSoft:
		return doc.Mode == "soft"
	case api.SourceOpen:
		unenforcedLocal := doc.OnUnavailable == "local" && doc.Enforcement != "enforce"
		isEnforced := func(l api.Limit) bool { return l.Enforcement != "shadow" }
		onTrial := !slices.ContainsFunc(slices.Concat(doc.Limits, doc.Pool), isEnforced) // clients lack the overrides
		return isRight && (doc.OnUnavailable == "open" || c.setOf(op).IsShadow() || onTrial || unenforcedLocal)
	case api.SourceLocal:
		return doc.OnUnavailable == "local"
	case api.SourceOff:
		return isRight
	case api.SourceOverride:
		return isRight && c.setOf(op).Action != wire.NoAction
	}
	return false
}

// lease is a lease in a log.
type lease struct {
	*place
	granted  *place // its first place
	over     int64  // when it has certainly expired, in ns on the recorder's clock
	returned int64  // tokens that its holder gave back
	spent    int64  // by the takes so far
}

// leases finds the leases in the logs.
func (c *checker) leases() map[position]*lease {
	leases := map[position]*lease{}
	for _, s := range c.shards {
		byID := map[[16]byte][]*lease{} // a retried lease has several places
		expires := map[[16]byte]uint64{}
		for _, p := range s.history {
			switch id := p.Op.Hold; {
			case !s.model.Owns(wire.HoldID(id).Slot()): // it continues in another shard
			case p.Op.Kind == wire.Lease && (p.Verdict == oracle.Allowed || p.Verdict == oracle.HoldRetried):
				if p.Verdict == oracle.Allowed {
					ttl := min(p.Op.TTL, cmp.Or(p.Op.Set.LeaseTTL, p.Op.TTL))
					expires[id], byID[id] = p.Commit.TimeNS+uint64(ttl)*1e6, nil
					if p.Answer.Receipt != "" { // it ends with its window
						expires[id] = min(expires[id], p.Commit.TimeNS+uint64(p.WindowsEnd()-p.TimeOfDay()))
					}
				}
				l := &lease{place: p, granted: p, over: reachedBy(s.history, expires[id])}
				if len(byID[id]) > 0 {
					l.granted = byID[id][0].place
				}
				leases[positionOf(&p.Commit)], byID[id] = l, append(byID[id], l)
			case p.Lease != nil:
				for _, l := range byID[id] {
					l.returned = p.Back
				}
			}
		}
	}
	return leases
}

// reachedBy returns when a shard had certainly reached a cluster time, by the recorder's clock.
func reachedBy(places []*place, ns uint64) int64 {
	if i := sort.Search(len(places), func(i int) bool { return places[i].Commit.TimeNS >= ns }); i < len(places) {
		return places[i].late
	}
	return Forever
}

// spend adds a take to the lease that its answer names. l is nil if there is none. Up to refunded tokens can be
// spent twice.
func (c *checker) spend(l *lease, op *Op, refunded int64) {
	switch {
	case l == nil:
		c.add(LostCharge, "%s was spent from the lease at %s, but no replica has one there", op, op.position())
	case l.Op.Key != op.Key || l.Op.Set.Policy != op.Policy:
		c.add(WrongPlace, "%s was spent from the lease of another bucket: %s", op, l)
	case op.Call > l.over:
		c.add(OverSpent, "%s was spent from the %s, which had expired", op, l)
	default:
		if l.spent += op.cost(); l.spent+l.returned > l.Answer.Granted+refunded {
			c.add(OverSpent, "with %s, %d tokens were spent from the %s, which got %d and returned %d",
				op, l.spent, l, l.Answer.Granted, l.returned)
		}
	}
}

// checkIntervals checks how much takes under the same limits got from a limit in every interval.
func (c *checker) checkIntervals(mode wire.Mode, l *oracle.Limit, ops []*Op) {
	if l.Algorithm == wire.Concurrency || l.Per == 0 {
		return
	}
	acts := func(op *Op) int64 { return op.Return + op.Answer.WaitMS*1e6 }
	slices.SortFunc(ops, func(a, b *Op) int { return cmp.Compare(acts(a), acts(b)) })
	for _, first := range ops {
		sum := int64(0)
		for _, op := range ops {
			if op.Call < first.Call {
				continue
			}
			sum += op.costOf(l.Name)
			interval := time.Duration(acts(op)-first.Call) + c.Slack
			if most := c.promised(mode, l, interval); float64(sum) > most {
				c.add(OverAdmitted, "the limit %s may admit %.0f tokens in %v, but admitted %d from %s to %s",
					l.Name, most, interval, sum, first, op)
				return
			}
		}
	}
}

// promised returns how many tokens a limit may admit in an interval.
func (c *checker) promised(mode wire.Mode, l *oracle.Limit, interval time.Duration) float64 {
	burst, refill := float64(l.Burst), float64(l.Rate)*float64(interval)/float64(l.Per)
	instances := 1.0 // leases allow no overshoot
	if mode == wire.ModeSoft {
		instances = float64(c.Instances)
	}
	if l.Algorithm != wire.TokenBucket { // the worst interval starts at the end of a window
		return instances * (2*float64(l.Rate) + math.Ceil(refill))
	}
	// The overshoot is (instances - 1) × (burst + 2 × rate × sync interval), and there may have been no sync.
	return burst + math.Ceil(refill) + (instances-1)*(burst+math.Ceil(2*refill))
}
