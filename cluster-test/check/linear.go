package check

import (
	"time"

	"github.com/anishathalye/porcupine"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file checks linearizability without the logs: is there an order of the operations on a key that explains
// their answers, and agrees with real time and cluster time?
//
// An operation without an answer may have been applied at any later time, or never. So the model has an interval
// of possible levels for each limit. Unknown operations make it larger, and answers make it smaller.
const (
	linearOps    = 300 // maximum per key
	linearTime   = 10 * time.Second
	linearKey    = 2 * time.Second // of one key
	linearLimits = 4               // of a policy
	linearUnits  = 1 << 60         // upper bound on levels, so that sums fit an int64
)

// unclear is the wait if requests with the same id have different ones.
const unclear = -1

// linearInput is an operation.
type linearInput struct {
	op  *Op
	set *limitSet
}

// linearState is what is known about a bucket after some operations.
type linearState struct {
	now    uint64
	lo, hi [linearLimits]int64 // of each limit's level at now, in its units
	// Tokens that may be charged or returned at unknown later times.
	charged, given int64
}

// checkLinearizable checks every key with few operations.
func (c *checker) checkLinearizable() {
	deadline := time.Now().Add(linearTime)
	byKey := map[bucketName][]int{}
	var names []bucketName          // in the order of the history
	beyond := map[bucketName]bool{} // with leases and debts, which the model does not support
	for at := range c.h.Ops {
		op := &c.h.Ops[at]
		if op.Outcome == NotApplied || op.Stale || op.malformed() != "" {
			continue
		}
		name := bucketName{op.Policy, op.Key}
		if byKey[name] == nil {
			names = append(names, name)
		}
		byKey[name] = append(byKey[name], at)
		if op.makesHold() || op.actsOnHold() || op.Kind == Sync || op.offLog() || op.overflowed() {
			beyond[name] = true
		}
	}
	edited := c.edited()
	for _, name := range names {
		ops := byKey[name]
		set := c.linearSet(name.policy, ops, edited[name.policy])
		if len(ops) > linearOps || set == nil || beyond[name] || !time.Now().Before(deadline) {
			c.report.KeysLeft++
			continue
		}
		switch porcupine.CheckOperationsTimeout(linearModel(set), c.linearHistory(ops, set), min(linearKey, time.Until(deadline))) {
		case porcupine.Ok:
			c.report.Keys++
		case porcupine.Unknown:
			c.report.KeysUnsure++
		case porcupine.Illegal:
			c.report.Keys++
			c.report.add(NotLinearizable, "no order of the %d operations on %q with the limits %s explains their answers",
				len(ops), name.key, set)
		}
	}
}

// edited returns the policies that may have had several revisions.
func (c *checker) edited() map[string]bool {
	revisions := map[string]int{}
	for key := range c.catalog.sets {
		revisions[key.policy]++
	}
	edited := map[string]bool{}
	for name, n := range revisions {
		edited[name] = n > 1
	}
	for i := range c.h.Edits {
		if e := &c.h.Edits[i]; e.Outcome == Unknown {
			edited[e.Name] = true
		}
	}
	return edited
}

// linearSet returns the limits of all operations on a key. It returns nil if they are not all the same, or if the
// model doesn't support them.
func (c *checker) linearSet(policy string, ops []int, edited bool) (set *limitSet) {
	unknown := int64(0) // tokens that may have moved unseen
	for _, at := range ops {
		op := &c.h.Ops[at]
		if op.Overdraw || op.Costs != nil { // the replay checks debts and per-limit costs
			return nil
		}
		if op.Outcome == Unknown {
			unknown += op.cost()
			if edited {
				return nil
			}
		}
		if !op.placed() {
			continue
		}
		if set == nil {
			set = c.setAt(policy, op.Key, op.Answer.Revision)
		}
		if set == nil || op.Answer.Revision != set.revision || op.Answer.WaitMS > 0 || op.Answer.Shadowed {
			return nil
		}
	}
	if set == nil || set.mode != wire.ModeStrict || set.pool > 0 || len(set.limits) > linearLimits ||
		c.outlived(ops) || c.off(setKey{policy, set.revision}) {
		return nil
	}
	for i := range set.limits {
		l := &set.limits[i]
		if l.algorithm != wire.TokenBucket { // the replay and the bounds check cover windows
			return nil
		}
		if !l.full.IsInt64() || l.full.Int64() > linearUnits || unknown > linearUnits/l.per {
			return nil
		}
	}
	return set
}

// outlived reports whether a request id was used for so long that the store may have forgotten it.
func (c *checker) outlived(ops []int) bool {
	type span struct{ from, to int64 }
	spans := map[string]span{}
	for _, at := range ops {
		op := &c.h.Ops[at]
		if op.RequestID == "" {
			continue
		}
		s, ok := spans[op.RequestID]
		if !ok {
			s = span{op.Call, op.Call}
		}
		s.from, s.to = min(s.from, op.Call), max(s.to, op.Call)
		if op.Outcome == Done {
			s.to = max(s.to, op.Return)
		}
		if s.to-s.from+int64(c.in.Slack) >= idWindow {
			return true
		}
		spans[op.RequestID] = s
	}
	return false
}

// linearHistory converts the operations on a key. Those with the same request id become one, from the first call
// to the first answer.
func (c *checker) linearHistory(ops []int, set *limitSet) (history []porcupine.Operation) {
	byID := map[string]*Op{}
	var merged []*Op
	for _, at := range ops {
		op := &c.h.Ops[at]
		switch {
		case op.Atomic != 0 && op.Outcome == Done && op.Kind == Take && !op.Answer.Allowed:
			continue // answered for the whole group; it changes nothing
		case op.RequestID == "":
			merged = append(merged, op)
			continue
		}
		first := byID[op.RequestID]
		if first == nil {
			one := *op
			byID[op.RequestID] = &one
			merged = append(merged, &one)
			continue
		}
		if first.MaxWaitMS != op.MaxWaitMS {
			first.MaxWaitMS = unclear
		}
		first.Call = min(first.Call, op.Call)
		if op.Outcome != Done {
			continue
		}
		if first.Outcome != Done || first.Answer.Duplicate && !op.Answer.Duplicate {
			first.Outcome, first.Answer, first.Atomic = Done, op.Answer, op.Atomic
		}
		first.Return = min(first.Return, op.Return)
	}
	for _, op := range merged {
		// ClientId is only for visualizations.
		o := porcupine.Operation{Input: linearInput{op, set}, Call: op.Call, Return: op.Return}
		if op.Outcome == Unknown {
			o.Return = Forever
		}
		history = append(history, o)
	}
	return history
}

// linearModel is a token bucket that starts full.
func linearModel(set *limitSet) porcupine.Model {
	var full linearState
	for i := range set.limits {
		full.lo[i] = set.limits[i].full.Int64()
	}
	full.hi = full.lo
	model := porcupine.NondeterministicModel{
		Init: func() []any { return []any{full} },
		Step: func(state, input, _ any) []any {
			s, in := state.(linearState), input.(linearInput)
			if in.op.Outcome == Unknown {
				return s.maybe(in, full)
			}
			if in.op.Kind == Reset {
				return []any{s.reset(full)}
			}
			if next, ok := s.answer(in); ok {
				return []any{next}
			}
			return nil
		},
	}
	return model.ToModel()
}

// maybe returns the states after an operation without an answer.
func (s linearState) maybe(in linearInput, full linearState) []any {
	applied := s
	switch {
	case in.op.Kind == Take && in.op.cost() <= in.set.minBurst:
		applied.charged += in.op.cost()
	case in.op.Kind == Refund:
		applied.given += in.op.cost()
	case in.op.Kind == Reset:
		applied = s.reset(full)
	default:
		return []any{s}
	}
	return []any{s, applied}
}

// reset doesn't need the time, because a full bucket stays full.
func (s linearState) reset(full linearState) linearState {
	full.now = s.now
	return full
}

// answer returns the state after an answer, if the answer is possible.
func (s linearState) answer(in linearInput) (next linearState, ok bool) {
	a := in.op.Answer
	if a.Commit.TimeNS < s.now {
		return s, false
	}
	limits := a.Limits
	if len(limits) == 0 && len(in.set.limits) == 1 {
		limits = []api.LimitState{{Remaining: a.Remaining, RetryAfterMS: a.RetryAfterMS, ResetAfterMS: a.ResetAfterMS}}
	}
	if len(limits) != len(in.set.limits) {
		return s, false
	}
	waits := false
	for i := range in.set.limits {
		l, v := &in.set.limits[i], &limits[i]
		r := levels{l: l, full: l.full.Int64()}
		r.lo, r.hi = r.flow(s.lo[i], s.hi[i], a.Commit.TimeNS-s.now, s.charged, s.given)
		next := int64(1) // the cost that retry-after is about
		switch {
		case in.op.Kind == Take && a.Allowed:
			r.atLeast(in.op.cost() * l.per)
			r.lo, r.hi = r.lo-in.op.cost()*l.per, r.hi-in.op.cost()*l.per
			next = 0
		case in.op.Kind == Take:
			next = in.op.cost()
			waits = waits || v.RetryAfterMS > 0
		case in.op.Kind == Refund:
			switch {
			case len(limits) > 1: // it is unclear which limit the answer describes
			case a.Refunded < in.op.cost(): // the refund filled the bucket
				r.tokens(l.burst - a.Refunded)
			default:
				r.hi = min(r.hi, (l.burst-a.Refunded+1)*l.per-1)
			}
			if r.lo > r.hi {
				return s, false
			}
			back := in.op.cost() * l.per
			r.lo, r.hi = min(r.full, r.lo+back), min(r.full, r.hi+back)
		}
		r.tokens(v.Remaining)
		r.missing(r.full, v.ResetAfterMS)
		switch {
		case next == 0, in.op.MaxWaitMS != 0 && v.RetryAfterMS == 0, in.op.MaxWaitMS == unclear:
		default: // a take that may wait is allowed that long before its tokens are available
			r.missing(next*l.per, v.RetryAfterMS+in.op.MaxWaitMS)
		}
		if r.lo > r.hi {
			return s, false
		}
		s.lo[i], s.hi[i] = r.lo, r.hi
	}
	if in.op.Kind == Take && !a.Allowed && !waits {
		return s, false
	}
	s.now, s.charged, s.given = a.Commit.TimeNS, 0, 0
	return s, true
}

// levels is an interval of possible levels. It is empty if lo > hi.
type levels struct {
	l            *limit
	full, lo, hi int64
}

// flow refills for dt nanoseconds. Meanwhile, tokens were charged and returned at unknown times: early charges
// lead to the highest level, and late ones to the lowest. Returned tokens are lost if the bucket was full.
func (r *levels) flow(lo, hi int64, dt uint64, charged, given int64) (int64, int64) {
	in := int64(linearUnits) // more than fits
	if dt <= uint64(linearUnits/r.l.rate) {
		in = int64(dt) * r.l.rate
	}
	c, g := charged*r.l.per, given*r.l.per
	hi = min(r.full, hi-c+g+in)
	if charged == 0 {
		return min(r.full, lo+g+in), hi
	}
	return min(r.full, lo+in) - c, hi
}

func (r *levels) atLeast(lo int64) { r.lo = max(r.lo, lo) }

// tokens limits the interval to n whole tokens. 0 can also be a debt from a take that waits.
func (r *levels) tokens(n int64) {
	if n < 0 || n > r.l.burst {
		r.lo, r.hi = 1, 0
		return
	}
	r.hi = min(r.hi, (n+1)*r.l.per-1)
	if n > 0 {
		r.lo = max(r.lo, n*r.l.per)
	}
}

// missing limits the interval to levels that need ms milliseconds, rounded up, to reach want.
func (r *levels) missing(want, ms int64) {
	switch {
	case ms == 0:
		r.lo = max(r.lo, want)
	case ms < 0 || ms > linearUnits/1_000_000/r.l.rate:
		r.lo, r.hi = 1, 0
	default:
		r.lo = max(r.lo, want-ms*1e6*r.l.rate)
		r.hi = min(r.hi, want-(ms-1)*1e6*r.l.rate-1)
	}
}
