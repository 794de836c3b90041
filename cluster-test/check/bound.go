package check

import (
	"maps"
	"math/big"
	"slices"

	"github.com/rlstore/rlstore/cluster-test/oracle"
	"github.com/rlstore/rlstore/internal/wire"
)

// stretch is a period during which a bucket had the same limits and was not reset. In any interval of it:
//
//	admitted - returned <= burst + rate*elapsed/per
//
// With s as the tokens admitted so far, this means for each take j and each i up to j:
//
//	(s[j]*per - rate*t[j]) - (s[i-1]*per - rate*t[i]) <= burst*per
//
// So it is enough to check the i with the lowest second bracket. If a take waits, t[j] is the end of the wait. t is
// cluster time; checkClusterTime compares that with real time.
//
// A window admits at most rate tokens, except what is returned. The answers don't contain the time of day, so
// the log decides which window it is.
type stretch struct {
	revision uint64
	counts   []*count // one for each limit
}

// count is what a limit has admitted in a stretch.
type count struct {
	*oracle.Limit
	tokens  int64                   // of a token bucket: admitted less returned
	lowest  *big.Int                // its lowest bracket so far
	windows map[oracle.Window]int64 // the tokens of each window
}

// checkBounds checks how much a shard admitted. It uses the answers. Only resets, edits, and tokens that were returned
// without an answer come from the log.
func (c *checker) checkBounds(places []*place) {
	stretches := map[oracle.BucketName]*stretch{}
	newest := map[string]uint64{} // revision by policy
	for _, p := range places {
		if p.Answer != nil {
			newest[p.Bucket.Policy] = max(newest[p.Bucket.Policy], p.Answer.Revision)
		}
		for _, r := range p.returned() {
			stretches[r.Bucket].giveBack(r.Tokens)
			stretches[r.Bucket.Pool()].giveBack(r.Tokens)
		}
		if p.Verdict == oracle.WasReset || p.Verdict == oracle.Imported {
			delete(stretches, p.Bucket)
		}
		if !p.granted() && p.Verdict != oracle.Allowed && p.Verdict != oracle.Refunded {
			continue
		}
		set := c.decidedBy(p)
		if set == nil {
			continue // reported by another check
		}
		keyLimits := len(set.Limits) - set.Pool
		parts := map[oracle.BucketName][]oracle.Limit{p.Bucket: set.Limits[:keyLimits]}
		if set.Revision == newest[p.Bucket.Policy] {
			parts[p.Bucket.Pool()] = set.Limits[keyLimits:]
		} else { // the pool keeps its newest limits, so older ones promise nothing
			delete(stretches, p.Bucket.Pool())
		}
		for name, limits := range parts {
			if s := stretches[name]; s == nil || s.revision != set.Revision {
				stretches[name] = newStretch(set.Revision, limits)
			}
			if p.Verdict == oracle.Refunded {
				stretches[name].giveBack(p.refunded(set))
			}
			if !p.granted() || set.Off {
				continue
			}
			for _, n := range stretches[name].counts {
				if excess := n.admit(p); excess > 0 {
					c.add(OverAdmitted, "with %s at %s, the limit %s of %s has admitted %d tokens too many",
						p.owner, p.owner.position(), n.Name, set, excess)
				}
			}
		}
	}
}

// granted reports whether a caller was told that it got tokens or a permit here, and these count.
func (p *place) granted() bool {
	if p.Op.Budget.Count != 0 && p.Answer != nil && !p.Answer.WithinLimits() { // callers aren't told which budget is shadowed
		return false
	}
	return p.owner != nil && p.owner.Answer.WithinLimits() && p.Verdict != oracle.HoldRetried
}

// decidedBy returns the limits that decided at p. They can be newer than those of its operation.
func (c *checker) decidedBy(p *place) *oracle.LimitSet {
	if p.Answer == nil {
		return nil
	}
	if p.Answer.Revision == p.Op.Set.Revision {
		return p.Op.Set
	}
	return c.catalog.Set(p.Op.Set.Policy, p.Op.Key, p.Answer.Revision)
}

// returned returns the tokens that holds returned at this place or just before it. It leaves out leases that
// nodes and clients made for themselves, because they have no owner, and so were not counted.
func (p *place) returned() []oracle.Returned {
	if p.Back == 0 || p.internal {
		return p.Expired
	}
	return append(slices.Clip(p.Expired), oracle.Returned{Bucket: p.Bucket, Tokens: p.Back})
}

// refunded returns the most tokens that a refund gave to any limit.
func (p *place) refunded(set *oracle.LimitSet) (most int64) {
	if len(set.Limits) == 1 {
		return p.Answer.Refunded
	}
	for i := range set.Limits { // the answer doesn't say how much each limit got
		most = max(most, p.Op.Price().Of(&set.Limits[i]))
	}
	return most
}

func newStretch(revision uint64, limits []oracle.Limit) *stretch {
	s := &stretch{revision: revision}
	for i := range limits {
		s.counts = append(s.counts, &count{Limit: &limits[i], windows: map[oracle.Window]int64{}})
	}
	return s
}

// giveBack subtracts returned tokens from every limit and window, because any of them may have received them.
// s can be nil.
func (s *stretch) giveBack(tokens int64) {
	if s == nil {
		return
	}
	for _, n := range s.counts {
		n.tokens -= tokens
		for w := range n.windows {
			n.windows[w] -= tokens
		}
	}
}

// admit adds what the owner of p got, and returns by how many tokens that exceeds the limit. All tokens of a
// lease or a reservation count at once.
func (n *count) admit(p *place) (excess int64) {
	a, tokens := p.owner.Answer, p.Op.Price().Of(n.Limit)
	if p.Op.Kind == wire.Lease {
		tokens = a.Granted
	}
	if tokens == 0 || n.Shadow || n.Credits || n.Overage { // skipped, never denies, or left to the billing checker
		return 0
	}
	if n.Algorithm != wire.TokenBucket {
		w, ok := n.WindowAt(p.Place, a.WaitMS)
		if !ok {
			return 0
		}
		n.windows[w] += tokens
		return n.windows[w] - n.Rate
	}
	now := int64(a.Commit.TimeNS)
	if b := n.bracket(n.tokens, now); n.lowest == nil || b.Cmp(n.lowest) < 0 {
		n.lowest = b
	}
	n.tokens += tokens
	over := n.bracket(n.tokens-n.Burst, now+a.WaitMS*1e6)
	if over.Sub(over, n.lowest).Sign() <= 0 {
		return 0
	}
	return over.Div(over, big.NewInt(n.Per)).Int64() + 1
}

// bracket is tokens*per - rate*ns.
func (n *count) bracket(tokens, ns int64) *big.Int {
	b := new(big.Int).Mul(big.NewInt(tokens), big.NewInt(n.Per))
	return b.Sub(b, new(big.Int).Mul(big.NewInt(n.Rate), big.NewInt(ns)))
}

// checkPermits counts the current permits at each new one. After an edit has lowered max, more may be alive, but
// there must be no new one until enough have ended.
func (c *checker) checkPermits(places []*place) {
	alive := map[oracle.BucketName]map[[16]byte]uint64{} // expiry by id
	for _, p := range places {
		held, now := alive[p.Bucket], p.Commit.TimeNS
		expires := now + uint64(p.Op.TTL)*1e6
		switch {
		case p.Verdict == oracle.WasReset:
			delete(alive, p.Bucket)
		case p.Op.Kind == wire.ReleasePermit && p.Verdict != oracle.Failed:
			delete(held, p.Op.Hold)
		case p.Verdict == oracle.Renewed && held[p.Op.Hold] > now:
			held[p.Op.Hold] = expires
		case p.Op.Kind == wire.Acquire && p.granted():
			set := c.decidedBy(p)
			if set == nil || set.Off {
				continue
			}
			if held == nil {
				held = map[[16]byte]uint64{}
				alive[p.Bucket] = held
			}
			maps.DeleteFunc(held, func(_ [16]byte, expires uint64) bool { return expires <= now })
			held[p.Op.Hold] = expires
			for _, l := range set.Limits {
				if l.Algorithm == wire.Concurrency && int64(len(held)) > l.Burst {
					c.add(OverAdmitted, "%s makes %d permits, but the limits are %s", p.owner, len(held), set)
				}
			}
		}
	}
}
