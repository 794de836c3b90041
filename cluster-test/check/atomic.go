package check

import (
	"cmp"
	"maps"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// applyAtomic returns the possible results of an atomic group: it "charges all or none". The rules are in
// fsm/atomic.go.
func (o *oracle) applyAtomic(ops []logOp) []candidate {
	// Errors that don't depend on the buckets.
	wrong := make([]api.Code, len(ops))
	first := make([]*place, len(ops))
	known := 0
	ids := map[string]bool{}
	for i := range ops {
		op := &ops[i]
		switch code := o.validate(op); {
		case op.kind != Take: // "Only takes may be in it."
			wrong[i] = api.InvalidRequest
		case code != "":
			wrong[i] = code
		case op.requestID != "" && ids[op.requestID]: // "or has an id twice, is refused"
			wrong[i] = api.RequestIDReused
		default:
			ids[op.requestID] = true
			first[i], wrong[i] = o.ids.recall(op, o.now)
			if first[i] != nil {
				known++
			} else if wrong[i] == "" {
				wrong[i] = op.set.refusal
			}
		}
	}
	if slices.Contains(wrong, api.NotLeader) { // this error takes precedence, and every operation gets it
		return []candidate{failAll(len(ops), api.NotLeader)}
	}

	var candidates []candidate
	for _, start := range o.starts(o.instant(), ops, wrong, first) {
		candidates = append(candidates, o.tryAtomic(ops, start, wrong, first, known))
	}
	return candidates[:min(len(candidates), maxPossible)]
}

// start is a possible state before an atomic group.
type start struct {
	buckets map[bucketName]*bucket
	in      map[bucketName]bucketName // the bucket of each key, which may be an overflow bucket
	pools   map[string]*bucket        // for each pool, a bucket that holds its levels
}

// trial holds the buckets of a group while its takes are charged. "The same is true for takes that use the same pool."
type trial struct {
	buckets map[bucketName]*bucket
	spent   map[bucketName]int64
	pools   map[string]*bucket // the bucket that was charged last, by policy
}

func newTrial(start start) *trial {
	return &trial{clones(start.buckets), map[bucketName]int64{}, map[string]*bucket{}}
}

// at returns the current bucket for an operation.
func (t *trial) at(name bucketName, op *logOp) *bucket {
	b := t.buckets[name]
	b.adopt(op.set)
	if last := t.pools[name.policy]; last != nil {
		b = b.withPoolLevels(last)
		t.buckets[name] = b
	}
	return b
}

// exceedsBurst reports whether a take of cost can never pass together with the earlier ones.
func (t *trial) exceedsBurst(name bucketName, b *bucket, cost int64) bool {
	for i := range b.set.limits {
		spent := t.spent[name]
		if i >= b.set.keyLimits() {
			spent = t.spent[bucketName{name.policy, poolKey}]
		}
		if l := &b.set.limits[i]; l.algorithm != wire.Concurrency && spent+cost > l.burst {
			return true
		}
	}
	return false
}

// charged records that a take was charged to b.
func (t *trial) charged(name bucketName, b *bucket, cost int64) {
	t.spent[name] += cost
	if b.pool != nil {
		t.spent[bucketName{name.policy, poolKey}] += cost
		t.pools[name.policy] = b
	}
}

// starts returns the possible states of the group's buckets.
func (o *oracle) starts(at instant, ops []logOp, wrong []api.Code, first []*place) []start {
	starts := []start{{}}
	for i := range ops {
		own := ops[i].name()
		if _, met := starts[0].in[own]; met || wrong[i] != "" || first[i] != nil {
			continue
		}
		var more []start
		for _, s := range starts {
			for _, name := range o.names(&ops[i], len(ops)) {
				states := []*bucket{s.buckets[name]}
				if states[0] == nil {
					states = nil
					for _, stored := range o.stored(name) {
						for _, b := range possible(stored, ops[i].set, at) {
							b.adopt(ops[i].set)
							if other := s.pools[name.policy]; other != nil {
								states = append(states, b.withPool(other.pool))
							} else {
								states = append(states, o.join(b)...)
							}
						}
					}
				}
				for _, b := range states {
					next := start{map[bucketName]*bucket{name: b}, map[bucketName]bucketName{own: name}, map[string]*bucket{}}
					if b.pool != nil {
						next.pools[name.policy] = b
					}
					maps.Copy(next.buckets, s.buckets)
					maps.Copy(next.in, s.in)
					maps.Copy(next.pools, s.pools)
					more = append(more, next)
				}
			}
		}
		starts = more[:min(len(more), maxPossible)]
	}
	return starts
}

// tryAtomic returns the result for one state of the buckets. It doesn't change start.
func (o *oracle) tryAtomic(ops []logOp, start start, wrong []api.Code, first []*place, known int) candidate {
	outcomes := make([]outcome, len(ops))

	// Charge copies to find out whether all are allowed: "each sees the
	// charges before it".
	t := newTrial(start)
	var wait uint64 // the longest wait of a denied take
	passes := true
	var cause api.Code // the first error; operations without an error of their own get it too
	for i := range ops {
		op, code := &ops[i], wrong[i]
		if code == "" && first[i] == nil {
			name := start.in[op.name()]
			b := t.at(name, op)
			// The combined cost must not exceed the burst.
			if b.set.permits && !b.set.off {
				code = api.PermitRequired
			} else if t.exceedsBurst(name, b, op.cost) && !b.set.off && !b.set.shadow {
				code = api.CostExceedsBurst
			} else if w, ok, charged := chargeMember(b, op, t.exceedsBurst(name, b, op.cost)); charged {
				t.charged(name, b, op.cost)
				if !ok {
					wait, passes = max(wait, w), false
				}
			}
		}
		if code != "" {
			outcomes[i] = fail(code)
			cause = cmp.Or(cause, code)
		}
	}
	switch {
	case cause != "":
		for i := range outcomes {
			if outcomes[i].code == "" {
				outcomes[i] = fail(cause)
			}
		}
		return candidate{outcomes: outcomes}
	case known == len(ops): // "A group whose every operation is a known repetition gets the first results again"
		for i := range outcomes {
			outcomes[i] = outcome{verdict: repeated, first: first[i]}
		}
		return candidate{outcomes: outcomes}
	case known > 0: // "one that mixes known and unknown [...] is refused"
		return failAll(len(ops), api.RequestIDReused)
	}
	return decideAtomic(ops, start, passes, wait)
}

// failAll returns the result of n operations that fail with the same code.
func failAll(n int, code api.Code) candidate {
	return candidate{outcomes: slices.Repeat([]outcome{fail(code)}, n)}
}

// decideAtomic returns the result of a valid group. If it doesn't pass, wait is the longest wait of its takes.
func decideAtomic(ops []logOp, start start, passes bool, wait uint64) candidate {
	outcomes := make([]outcome, len(ops))
	t := newTrial(start)
	before := clones(start.buckets)
	for i := range ops {
		op := &ops[i]
		name := start.in[op.name()]
		b := t.at(name, op)
		before[name].adopt(op.set)
		if !passes {
			outcomes[i] = outcome{verdict: denied, answer: denyGroup(b, before[name], op, wait)}
			outcomes[i].use(name)
		}
		w, ok, charged := chargeMember(b, op, t.exceedsBurst(name, b, op.cost))
		if charged {
			t.charged(name, b, op.cost)
		}
		if !passes {
			continue
		}
		a := b.describe(b.scarcest(), 0)
		if !ok { // denied, but in shadow mode
			if op.cost <= b.set.minBurst {
				a = b.deny(op.price(), op.maxWait)
			}
			a.Shadowed, w = true, 0
		}
		a.Allowed, a.WaitMS = true, millis(w)
		outcomes[i] = outcome{verdict: allowed, answer: a}
		outcomes[i].use(name)
	}
	if !passes {
		return candidate{outcomes: outcomes} // "charges nothing"
	}
	for name, b := range t.buckets {
		if t.spent[name] == 0 { // all takes were in shadow, or the policy is off
			delete(t.buckets, name)
		} else if b.pool != nil {
			t.buckets[name] = b.keyPart()
		}
	}
	for policy, b := range t.pools {
		t.buckets[bucketName{policy, poolKey}] = b.poolPart()
	}
	return candidate{outcomes: outcomes, buckets: t.buckets}
}

// chargeMember charges a take of a group, into debt if necessary. It doesn't if the policy is off, or if it is in shadow
// and the take would be denied.
func chargeMember(b *bucket, op *logOp, never bool) (wait uint64, ok, charged bool) {
	if b.set.off {
		return 0, true, false
	}
	if b.set.shadow && never {
		return 0, false, false
	}
	if wait, ok = b.borrow(op.price(), op.maxWait); ok {
		return wait, true, true
	}
	again := b.untilRetry(wait, op.price(), op.maxWait)
	if b.set.shadow {
		return again, false, false
	}
	b.charge(op.price(), wait)
	return again, false, true
}

// denyGroup returns the answer to a take of a denied group: "every result is a denial with the limits' values from
// before the group, and the retry-after of the binding limit is the longest wait of the group". b includes the charges of
// earlier takes in the group, and before doesn't.
func denyGroup(b, before *bucket, op *logOp, longest uint64) *Answer {
	binding := b.scarcest()
	a := b.describe(binding, 0)
	if op.cost <= b.set.minBurst { // otherwise, waiting doesn't help
		if w, i := b.longestWait(op.price()); w > 0 {
			binding = i
		}
		a = b.deny(op.price(), op.maxWait)
	}
	for i := range before.levels {
		a.Limits[i].Remaining = max(0, before.left(i))
		a.Limits[i].ResetAfterMS = millis(before.untilFresh(i))
	}
	a.Limits[binding].RetryAfterMS = millis(longest)
	a.bind(binding)
	return a
}

func clones(m map[bucketName]*bucket) map[bucketName]*bucket {
	c := make(map[bucketName]*bucket, len(m))
	for name, b := range m {
		c[name] = b.clone()
	}
	return c
}
