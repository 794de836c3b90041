package check

import (
	"math/big"
	"slices"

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
// So it is enough to check the i with the lowest second bracket. If a take waits, t[j] is the end of the wait.
//
// A window admits at most rate tokens, except what is returned. The answers don't contain the time of day, so
// the log decides which window it is.
type stretch struct {
	set      *limitSet
	admitted []int64 // by each limit
	returned int64
	cluster  []*big.Int         // the lowest bracket of each limit, by cluster time
	real     []*big.Int         // the same by the recorder's clock; t[i] is the call, and t[j] the return
	windows  []map[window]int64 // the tokens of each window of each limit
}

// checkBounds checks how much a shard admitted. It uses the answers. Only resets, edits, and tokens that were returned
// without an answer come from the log.
func (c *checker) checkBounds(places []*place) {
	stretches := map[bucketName]*stretch{}
	for _, p := range places {
		name := p.name()
		for _, r := range p.gaveBack() {
			for _, name := range []bucketName{r.name, {r.name.policy, poolKey}} {
				if s := stretches[name]; s != nil && r.tokens > 0 {
					s.returned += r.tokens
					s.giveBack(r.tokens)
				}
			}
		}
		if p.op.actsOnHold() || p.verdict == holdRetried { // counted when the hold was made
			continue
		}
		var op *Op // nil if there was no answer
		set, what := p.op.set, p.verdict
		if p.owner >= 0 && c.h.Ops[p.owner].placed() {
			op = &c.h.Ops[p.owner]
			what = op.verdict()
			if op.Answer.Revision != set.revision {
				set = c.numbersOf(set.policy, p.op.key, op.Answer.Revision)
			}
		}
		if what != allowed && what != refunded && what != wasReset {
			continue
		}
		if set == nil { // reported by another check
			delete(stretches, name)
			delete(stretches, bucketName{name.policy, poolKey})
			continue
		}
		if what == wasReset {
			delete(stretches, name)
			continue
		}
		key, pool := *set, *set
		key.limits, pool.limits = set.limits[:set.keyLimits()], set.limits[set.keyLimits():]
		c.bound(stretches, name, &key, p, op, what)
		if set.pool > 0 { // all keys together
			c.bound(stretches, bucketName{name.policy, poolKey}, &pool, p, op, what)
		}
	}
}

// bound adds a take or a refund to a bucket. op has the answer, or is nil.
func (c *checker) bound(stretches map[bucketName]*stretch, name bucketName, set *limitSet, p *place, op *Op, what verdict) {
	s := stretches[name]
	if s == nil || s.set.revision != set.revision {
		s = &stretch{
			set: set, admitted: make([]int64, len(set.limits)), cluster: make([]*big.Int, len(set.limits)),
			real: make([]*big.Int, len(set.limits)), windows: make([]map[window]int64, len(set.limits)),
		}
		stretches[name] = s
	}
	if what == refunded {
		s.giveBack(p.op.cost)
	}
	switch {
	case set.off || op != nil && op.Answer.Shadowed: // nothing is charged
	case what == refunded && op != nil && len(p.op.set.limits) == 1:
		s.returned += op.Answer.Refunded
	case what == refunded: // the answer doesn't say how much each limit got
		s.returned += p.op.cost
	case op != nil:
		s.admit(c, p, op)
	}
}

// gaveBack returns the tokens that holds returned at this place or just before it. It leaves out leases that
// nodes and clients made for themselves, because bounds doesn't count them.
func (p *place) gaveBack() []returned {
	if p.back == 0 || p.isInternal() {
		return p.expired
	}
	return append(slices.Clip(p.expired), returned{p.of, p.back})
}

// verdict returns the verdict in an answer.
func (op *Op) verdict() verdict {
	switch {
	case (op.Kind == Take || op.makesHold()) && op.Answer.Allowed:
		return allowed
	case op.Kind == Take || op.makesHold():
		return denied
	case op.Kind == Refund:
		return refunded
	}
	return peeked
}

// admit adds a take and checks every interval that ends there.
func (s *stretch) admit(c *checker, p *place, op *Op) {
	c.report.Intervals++
	t := int64(op.Answer.Commit.TimeNS)
	wait := op.Answer.WaitMS * 1e6
	for i := range s.set.limits {
		l := &s.set.limits[i]
		if cost, named := op.Costs[l.name]; named && cost == 0 { // "A limit whose cost is 0 is skipped."
			continue
		}
		if l.algorithm != wire.TokenBucket {
			s.window(c, p, op, i)
			continue
		}
		before := s.admitted[i] - s.returned
		s.admitted[i] += op.admits(l)
		after := s.admitted[i] - s.returned
		begin(l, &s.cluster[i], before, t)
		if excess := over(l, s.cluster[i], after, t+wait); excess > 0 {
			c.report.add(OverAdmitted, "with %s at %s the limit %s of %s has admitted %d tokens too many in an interval of cluster time",
				op.describe(p.owner), p, l.name, s.set, excess)
		}
		if !op.Answer.Duplicate { // a duplicate may have been admitted before its call
			begin(l, &s.real[i], before, op.Call)
		}
		if excess := over(l, s.real[i], after, op.Return+wait+int64(c.in.Slack)); excess > 0 {
			c.report.add(OverAdmitted,
				"with %s at %s the limit %s of %s has admitted %d tokens too many in an interval of the recorder's clock",
				op.describe(p.owner), p, l.name, s.set, excess)
		}
	}
}

// windowAt returns the window in which a take from p counts after its wait. ok is false if that is not clear, or
// if the limit has no windows.
func (l *limit) windowAt(p *place, waitMS int64) (w window, ok bool) {
	var ends [2]window // for the shortest and the longest wait, because answers round up to milliseconds
	for i, ns := range []int64{max(0, waitMS*1e6-999_999), waitMS * 1e6} {
		switch l.algorithm {
		case wire.FixedWindow:
			ends[i] = window{l.windowOf(p.at.wall + ns), p.at.wall - int64(p.at.now)}
		case wire.SlidingWindow:
			ends[i].start = l.number(p.at.now + uint64(ns))
		default:
			return w, false
		}
	}
	return ends[0], ends[0] == ends[1]
}

// window identifies a window. A fixed one may begin again after the clock was corrected, so it also has the clock's offset.
type window struct{ start, offset int64 }

// window adds a take to its window of limit i.
func (s *stretch) window(c *checker, p *place, op *Op, i int) {
	l := &s.set.limits[i]
	at, ok := l.windowAt(p, op.Answer.WaitMS)
	if !ok {
		return
	}
	if s.windows[i] == nil {
		s.windows[i] = map[window]int64{}
	}
	s.windows[i][at] += op.admits(l)
	if excess := s.windows[i][at] - l.rate; excess > 0 {
		c.report.add(OverAdmitted, "with %s at %s the limit %s of %s has admitted %d tokens too many in one window",
			op.describe(p.owner), p, l.name, s.set, excess)
	}
}

// giveBack subtracts returned tokens from every window, because any of them may have received them.
func (s *stretch) giveBack(tokens int64) {
	for _, windows := range s.windows {
		for at := range windows {
			windows[at] -= tokens
		}
	}
}

// admits returns the tokens that an operation got from l. All tokens of a lease or a reservation count at once.
func (op *Op) admits(l *limit) int64 {
	if op.Kind == Lease {
		return op.Answer.Granted
	}
	return op.price().of(l)
}

// bracket is tokens*per - rate*ns.
func (l *limit) bracket(tokens, ns int64) *big.Int {
	b := new(big.Int).Mul(big.NewInt(tokens), l.bigPer)
	return b.Sub(b, new(big.Int).Mul(l.bigRate, big.NewInt(ns)))
}

// begin adds an interval that starts at ns, when this many tokens had been admitted.
func begin(l *limit, least **big.Int, tokens, ns int64) {
	if b := l.bracket(tokens, ns); *least == nil || b.Cmp(*least) < 0 {
		*least = b
	}
}

// over returns by how many tokens the worst interval that ends at ns exceeds the limit.
func over(l *limit, least *big.Int, tokens, ns int64) int64 {
	if least == nil {
		return 0
	}
	excess := l.bracket(tokens, ns)
	excess.Sub(excess, least).Sub(excess, l.full)
	if excess.Sign() <= 0 {
		return 0
	}
	return excess.Div(excess, l.bigPer).Int64() + 1
}
