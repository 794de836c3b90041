package check

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/oracle"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// This file fills a [BillingChecker] from a run with faults. The logs add only what callers can't know: the order and the time of
// day of the cluster's decisions, and the answers that were lost. checkOwners makes sure that each of those belongs to
// a request with an unknown outcome, or to a take that was then decided elsewhere.

// checkUsage compares each listing with the billing checker of its policy, and checks credits and headroom.
func (c *checker) checkUsage() {
	billingCheckers := map[string]*BillingChecker{}
	billingCheckerOf := func(policy string) *BillingChecker {
		if billingCheckers[policy] == nil {
			billingCheckers[policy] = c.newBillingChecker(policy)
		}
		return billingCheckers[policy]
	}
	c.Violations = append(c.Violations, CheckBatches(c.History.Ops)...)
	for _, l := range c.History.Listings {
		c.Violations = append(c.Violations, billingCheckerOf(l.Policy).Check(l, c.latestTimeOfDay)...)
	}
	earliest, guarded := c.latestTimeOfDay, map[string]bool{}
	for _, p := range c.places {
		earliest = min(earliest, p.TimeOfDay())
		if set := p.Op.Set; len(set.Limits) > 0 && (set.Limits[0].Credits || set.Meters != nil && set.Limits[0].Headroom(false) > 0) {
			guarded[set.Policy] = true
		}
	}
	for policy := range guarded {
		c.Violations = append(c.Violations, billingCheckerOf(policy).CheckAdmissions()...)
	}
	for _, s := range c.History.Statements {
		found := s.Check(billingCheckerOf(s.Policy), c.History.Ops, earliest, c.latestTimeOfDay+int64(idleTime))
		c.Violations = append(c.Violations, found...)
	}
}

// idleTime is how far the time of day of a listing may be ahead of the last entry.
const idleTime = 5 * time.Second

func (c *checker) newBillingChecker(policy string) *BillingChecker {
	billingChecker, waiting := &BillingChecker{}, map[string][]*Sale{}
	for _, s := range c.salesFromMemory(policy) {
		waiting[s.Key] = append(waiting[s.Key], s)
	}
	for _, s := range c.salesOfStore(policy) {
		for w := waiting[s.Key]; len(w) > 0 && w[0].Early < s.Late; w = waiting[s.Key] {
			billingChecker.Add(w[0])
			waiting[s.Key] = w[1:]
		}
		billingChecker.Add(s)
	}
	for _, rest := range waiting {
		for _, s := range rest {
			billingChecker.Add(s)
		}
	}
	return billingChecker
}

// salesOfStore returns what the cluster has decided for a policy, in the order of each shard.
func (c *checker) salesOfStore(policy string) (sales []*Sale) {
	reserved := map[[16]byte]string{} // keys, by the id of their reservation or permit
	for _, p := range c.places {
		wall := p.TimeOfDay()
		for _, id := range p.Canceled {
			if key, ok := reserved[id]; ok {
				op := &Op{Kind: wire.CancelReservation, Key: key, Hold: id[:], Answer: &oracle.Answer{}}
				sales = append(sales, &Sale{Op: op, From: wall, To: wall, Early: p.earlyBefore, Late: p.late})
			}
		}
		key, isKnown := reserved[p.Op.Hold]
		changesHold := isKnown && (p.Verdict == oracle.Settled || renews(p.Op.Kind))
		if !p.Verdict.Decided() || p.Op.Set.Policy != policy && !changesHold {
			continue
		}
		set := cmp.Or(c.decidedBy(p), p.Op.Set)
		op := p.told(set)
		if op.Kind == wire.Reset { // its answer has no revision, but it applies edits like any other operation
			op.Answer = new(*op.Answer)
			op.Answer.Revision = set.Revision
		}
		if op.Key = cmp.Or(p.Op.Key, key); op.Kind.MakesHold() && op.Answer.Allowed {
			reserved[p.Op.Hold] = op.Key
		}
		inCatalog := cmp.Or(c.catalog.Set(set.Policy, op.Key, set.Revision), set) // it has meters in any format
		acts := set.Action != wire.NoAction && op.Kind != wire.Refund
		sales = append(sales, &Sale{
			Op: op, Meters: inCatalog.Meters, Limits: inCatalog.Limits, From: wall, To: wall, Early: p.early, Late: p.late,
			Off:         set.Off || acts || p.Answer != nil && p.Answer.Source == api.SourceOff,
			MayOverflow: op.Answer.Overflowed(), HasAlso: p.Op.Budget.Count != 0,
			Shadow: set.IsShadow(), Banned: set.Action == wire.Deny, Postings: formats.Postings.In(p.Format),
			HidesCredits: op.Kind == wire.Refund && !p.Op.WantsReceipt,
		})
	}
	return sales
}

// told returns a copy of the request at p, with the answer that its caller got, or would have got. set has decided.
func (p *place) told(set *oracle.LimitSet) *Op {
	if o := p.owner; o != nil && !o.Answer.Duplicate && o.Kind != wire.Lease && o.Kind != wire.Sync {
		return new(*o)
	}
	a := *cmp.Or(p.Answer, &oracle.Answer{Revision: set.Revision})
	if set.Action != wire.NoAction && p.Op.Kind != wire.Refund { // the answer to a refund shows no deny
		a.Source = api.SourceOverride
	}
	op := &Op{
		Kind: p.Op.Kind, Key: p.Op.Key, Cost: p.Op.Cost, Costs: maps.Collect(wire.Costs(p.Op.Price().Costs).All()),
		Overdraw: p.Op.Overdraw, KeepUsage: p.Op.KeepUsage, Receipt: p.Op.Receipt.Text(), Answer: &a,
		Policy: set.Policy, Priority: p.Op.Priority, Grant: p.Op.Grant, TTLMS: p.Op.TTL,
	}
	if op.Kind.ActsOnHold() {
		op.Hold = p.Op.Hold[:]
	}
	if op.Kind == wire.Lease || op.Kind == wire.Sync { // what they report is in the takes from memory
		op.Kind = wire.Peek
	}
	return op
}

// salesFromMemory returns the takes and refunds that were served from memory, or may have been, by their calls.
func (c *checker) salesFromMemory(policy string) (sales []*Sale) {
	if !c.catalog.HadMemoryMode(policy) {
		return nil
	}
	earliest, overflowed := c.earliestTimeOfDay, map[string]bool{}
	for _, p := range c.places {
		earliest = min(earliest, p.TimeOfDay())
		if p.Op.Set.Policy == policy && p.Answer != nil && p.Answer.Overflowed() {
			overflowed[p.Op.Key] = true
		}
	}
	leases := c.leases()
	for _, op := range c.History.Ops {
		// A process only estimates the cluster's time of day.
		s := &Sale{Op: op, From: earliest, To: c.latestTimeOfDay, Early: op.Call, Late: Forever}
		s.MayOverflow = overflowed[op.Key]
		if op.Policy != policy || op.Kind != wire.Take && op.Kind != wire.Refund ||
			op.Outcome == NotApplied || !s.fromMemory() {
			continue
		}
		if op.Outcome == Unknown {
			s.Meters = c.catalog.Meters(policy)
		} else if set := c.setOf(op); set != nil {
			s.Meters = set.Meters
		}
		if op.Outcome == Done && c.History.Reported > 0 && op.Call >= c.History.Started[op.Node] {
			s.Late = c.History.Reported
		}
		if op.Outcome == Done && op.Kind == wire.Take && op.Answer.Source == api.SourceLease {
			if l := leases[op.position()]; l != nil { // it ends with its window
				s.From, s.To = l.granted.TimeOfDay(), l.granted.WindowsEnd()-1
			}
		}
		sales = append(sales, s)
	}
	slices.SortStableFunc(sales, func(a, b *Sale) int { return cmp.Compare(a.Early, b.Early) })
	return c.withoutAttempts(policy, sales)
}

// withoutAttempts lets the cluster's charge for a take that timed out stand for the sale of a soft bucket. If it is
// certain which sale that is, the billing checker forgets it. Otherwise, so many of the key's tokens may go unreported.
func (c *checker) withoutAttempts(policy string, sales []*Sale) []*Sale {
	isSoft := func(op *Op) bool {
		return op.Kind == wire.Take && op.Answer != nil && op.Answer.Source == api.SourceSoft
	}
	for _, p := range c.places {
		isCharged := p.Verdict.Decided() && (p.Verdict != oracle.Denied || p.Op.Overdraw)
		if p.Op.Set.Policy != policy || !isCharged || !slices.ContainsFunc(p.suspects, isSoft) {
			continue
		}
		if own := c.onlySaleOf(p, sales); own != nil {
			sales = slices.DeleteFunc(sales, func(s *Sale) bool { return s == own })
			continue
		}
		// The bucket subtracts the charge from what it has spent at about that time.
		distance := func(s *Sale) int64 { return max(s.Call-p.early, p.early-s.Call) }
		byDistance := func(a, b *Sale) int { return cmp.Compare(distance(a), distance(b)) }
		left := p.Op.Cost
		for _, s := range slices.SortedStableFunc(slices.Values(sales), byDistance) {
			if left > 0 && s.Key == p.Op.Key && isSoft(s.Op) && s.served() && s.Late != Forever {
				s.Late = Forever
				left -= s.Cost
			}
		}
	}
	return sales
}

// onlySaleOf returns the one sale that p can be an attempt of, or nil. It also returns nil if a refund needs that sale.
func (c *checker) onlySaleOf(p *place, sales []*Sale) *Sale {
	i := slices.IndexFunc(sales, func(s *Sale) bool { return s.Op == p.suspects[0] })
	if len(p.suspects) > 1 || i < 0 || !sales[i].served() || p.Verdict == oracle.Denied {
		return nil
	}
	refunds := func(op *Op) bool { return op.Receipt != "" && op.Receipt == sales[i].Answer.Receipt }
	if slices.ContainsFunc(c.History.Ops, refunds) {
		return nil
	}
	return sales[i]
}
