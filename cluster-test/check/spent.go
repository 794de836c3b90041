package check

import (
	"cmp"
	"math"
	"math/bits"
	"slices"
	"sort"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file checks takes that were decided without the log: from a lease, a soft bucket, or by a failure rule.

// The sources of such takes.
const (
	fromLease = "lease"
	fromSoft  = "soft"
	fromOpen  = "open"
	fromLocal = "local"
)

// offLog reports whether the operation was decided without the log.
func (op *Op) offLog() bool {
	return op.Outcome == Done && op.Answer != nil && op.Answer.Source != "" && op.Answer.Source != api.SourceStore &&
		!op.overflowed()
}

// mayHaveBeenSent reports whether a take that was decided elsewhere may also be in the log. Takes from a lease are never
// sent.
func (op *Op) mayHaveBeenSent() bool { return op.offLog() && op.Answer.Source != fromLease }

// isInternal reports whether a place belongs to an operation that nodes and clients do for themselves, such as getting a
// lease.
func (p *place) isInternal() bool {
	switch {
	case p.op.kind == Lease || p.op.kind == Sync:
		return p.op.set.mode != wire.ModeStrict
	case p.lease != nil:
		return p.lease.set.mode != wire.ModeStrict
	}
	return false
}

// checkOffLog checks that the policy allows the source, that no lease was overspent, and that no interval admitted more than
// the mode promises.
func (c *checker) checkOffLog(places [][]*place) {
	type bucket struct {
		bucketName
		revision uint64
	}
	lent := c.lendings(places)
	takes := map[bucket][]*Op{}
	var order []bucket                       // the keys of takes, so that reports are deterministic
	refundedOrReset := map[bucketName]bool{} // these may allow more than their limit
	hasOffLogTake := map[bucketName]bool{}
	for at := range c.h.Ops {
		op := &c.h.Ops[at]
		name := bucketName{op.Policy, op.Key}
		if op.Outcome != NotApplied && (op.Kind == Refund || op.Kind == Reset) {
			refundedOrReset[name] = true
		}
		if op.Kind != Take || op.Outcome != Done || op.malformed() != "" {
			continue
		}
		if op.offLog() {
			c.report.Elsewhere[op.Answer.Source]++
			hasOffLogTake[name] = true
			if !c.mayDecide(op) {
				c.report.add(WrongSource, "%s was decided by the source %q, but its policy doesn't allow that",
					op.describe(at), op.Answer.Source)
				continue
			}
			if op.Answer.Source == fromLease {
				lent.spend(c, at)
			}
		}
		byRule := op.Answer.Source == fromOpen || op.Answer.Source == fromLocal
		if op.Answer.Allowed && !op.Answer.Shadowed && !byRule && !op.overflowed() {
			b := bucket{name, op.Answer.Revision}
			if takes[b] == nil {
				order = append(order, b)
			}
			takes[b] = append(takes[b], op)
		}
	}
	for _, l := range lent.all {
		if len(l.spent) > 0 {
			c.report.Leases++
		}
		if excess := l.sum - max(0, l.granted-l.back); excess > 0 {
			c.report.add(OverSpent, "of the %d tokens of the lease at %s %d were given back, "+
				"and %d were spent in %d takes: %d too many; the last is %s",
				l.granted, l.place, l.back, l.sum, len(l.spent), excess, c.h.Ops[l.spent[len(l.spent)-1]].describe(l.spent[len(l.spent)-1]))
		}
	}
	for _, b := range order {
		doc, set := c.catalog.docs[setKey{b.policy, b.revision}], c.numbersOf(b.policy, b.key, b.revision)
		if doc == nil || set == nil || !hasOffLogTake[b.bucketName] || refundedOrReset[b.bucketName] {
			continue
		}
		c.intervals(doc, set, takes[b])
	}
}

// mayDecide reports whether the policy allows the source of an answer.
func (c *checker) mayDecide(op *Op) bool {
	doc := c.catalog.docs[setKey{op.Policy, op.Answer.Revision}]
	if doc == nil {
		return !c.catalog.seen
	}
	switch op.Answer.Source {
	case fromLease:
		return doc.Mode == "leased" || doc.Mode == "auto"
	case fromSoft:
		return doc.Mode == "soft"
	case fromOpen: // or any failure rule, if the policy is not enforced
		return (doc.OnUnavailable == "open" || doc.OnUnavailable == "local" && doc.Enforcement != "enforce") && op.Answer.Allowed
	case fromLocal:
		return doc.OnUnavailable == "local"
	case api.SourceOff:
		return op.Answer.Allowed
	}
	return false
}

// lending is a lease with the takes that used it.
type lending struct {
	place   *place
	granted int64
	back    int64 // tokens that its holder returned
	over    int64 // when it has certainly expired, in ns on the recorder's clock
	spent   []int // operations
	sum     int64 // of their costs
}

type lendings struct {
	all     []*lending
	byPlace map[commitKey]*lending
}

// lendings finds the leases in the logs.
func (c *checker) lendings(places [][]*place) *lendings {
	l := &lendings{byPlace: map[commitKey]*lending{}}
	for _, shard := range places {
		byID := map[[16]byte][]*lending{} // a retried lease has several places
		expires := map[[16]byte]uint64{}
		for _, p := range shard {
			switch {
			case p.op.kind == Lease && (p.verdict == allowed || p.verdict == holdRetried):
				ttl := p.op.ttl
				if p.op.set.leaseTTL > 0 {
					ttl = min(ttl, p.op.set.leaseTTL)
				}
				if p.verdict == allowed {
					expires[p.op.hold], byID[p.op.hold] = p.time+uint64(ttl)*1e6, nil
				}
				one := &lending{place: p, granted: p.granted, over: reachedBy(shard, expires[p.op.hold])}
				l.all = append(l.all, one)
				l.byPlace[commitKey{p.shard, p.index, p.offset}] = one
				byID[p.op.hold] = append(byID[p.op.hold], one)
			case p.lease != nil:
				for _, one := range byID[p.op.hold] {
					one.back = p.back
				}
			}
		}
	}
	return l
}

// reachedBy returns when a shard had certainly reached a cluster time, by the recorder's clock.
func reachedBy(shard []*place, ns uint64) int64 {
	if i := sort.Search(len(shard), func(i int) bool { return shard[i].time >= ns }); i < len(shard) {
		return shard[i].late
	}
	return Forever
}

// spend adds a take to the lease that its answer names.
func (l *lendings) spend(c *checker, at int) {
	op := &c.h.Ops[at]
	if !op.Answer.Allowed {
		return // its commit refers to a denial, or to a lease that was too small
	}
	m := op.Answer.Commit
	one := l.byPlace[commitKey{m.Shard, m.Index, m.Offset}]
	switch {
	case one == nil:
		c.report.add(LostCharge, "%s was spent from the lease at shard %d, index %d, offset %d, but no replica has one there",
			op.describe(at), m.Shard, m.Index, m.Offset)
	case one.place.op.key != op.Key || one.place.op.set.policy != op.Policy:
		c.report.add(OtherPlace, "%s was spent from the lease of another bucket: %s", op.describe(at), one.place.describe())
	case op.Call > one.over:
		c.report.add(OverSpent, "%s was spent from the lease at %s, which had expired", op.describe(at), one.place)
	default:
		one.spent, one.sum = append(one.spent, at), one.sum+op.cost()
	}
}

// promise is how much a limit may admit in an interval.
type promise struct {
	what  string
	limit *limit
	most  func(ns int64) int64
}

// intervals checks how much takes got from a bucket in every interval with the same revision.
func (c *checker) intervals(doc *api.Policy, set *limitSet, ops []*Op) {
	n := int64(c.in.Instances)
	for i := range set.limits {
		l := &set.limits[i]
		if l.algorithm == wire.Concurrency || l.per == 0 {
			continue
		}
		switch {
		case doc.Mode == "leased" || doc.Mode == "auto": // leases allow no overshoot
			c.within(promise{"leased", l, l.admits}, ops)
		case doc.Mode == "soft" && c.in.Instances > 0: // (instances - 1) × (burst + 2 × rate × sync interval)
			unheard := int64(doc.SyncInterval) + int64(c.in.Silence)
			c.within(promise{"soft", l, func(ns int64) int64 {
				if l.algorithm != wire.TokenBucket { // a window with rate R can be exceeded by (I-1)*R
					return mulSat(n, l.admits(ns))
				}
				return addSat(l.admits(ns), mulSat(n-1, addSat(l.burst, l.refillIn(2*min(unheard, ns)))))
			}}, ops)
		}
	}
}

func (c *checker) within(p promise, ops []*Op) {
	acts := func(op *Op) int64 { return op.Return + op.Answer.WaitMS*1e6 }
	slices.SortFunc(ops, func(a, b *Op) int { return cmp.Compare(acts(a), acts(b)) })
	for _, first := range slices.SortedFunc(slices.Values(ops), func(a, b *Op) int { return cmp.Compare(a.Call, b.Call) }) {
		c.report.Intervals++
		sum := int64(0)
		for _, op := range ops {
			if op.Call < first.Call {
				continue
			}
			sum += op.cost()
			if sum <= p.limit.burst {
				continue // within the bound for any interval
			}
			ns := acts(op) - first.Call + int64(c.in.Slack)
			if most := p.most(ns); sum > most {
				c.report.add(OverAdmitted, "the limit %s of the %s policy %s lets %d tokens through in %v, "+
					"and from %v on %d were admitted on %q",
					p.limit.name, p.what, first.Policy, most, time.Duration(ns), time.Duration(first.Call), sum, first.Key)
				return
			}
		}
	}
}

// admits returns how much a limit can admit in an interval. For windows, the worst interval starts at the end of one.
func (l *limit) admits(ns int64) int64 {
	if l.algorithm != wire.TokenBucket {
		return addSat(2*l.rate, l.refillIn(ns))
	}
	return addSat(l.burst, l.refillIn(ns))
}

// refillIn returns how many tokens a bucket gets in an interval, rounded up.
func (l *limit) refillIn(ns int64) int64 {
	high, low := bits.Mul64(uint64(l.rate), uint64(max(0, ns)))
	low, carry := bits.Add64(low, uint64(l.per)-1, 0)
	high += carry
	if high >= uint64(l.per) {
		return math.MaxInt64
	}
	tokens, _ := bits.Div64(high, low, uint64(l.per))
	return int64(min(tokens, math.MaxInt64))
}

// addSat and mulSat return math.MaxInt64 on overflow. Their arguments must not be negative.
func addSat(a, b int64) int64 { return int64(min(uint64(a)+uint64(b), math.MaxInt64)) }

func mulSat(a, b int64) int64 {
	high, low := bits.Mul64(uint64(a), uint64(b))
	if high > 0 || low > math.MaxInt64 {
		return math.MaxInt64
	}
	return int64(low)
}
