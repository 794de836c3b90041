package oracle

import (
	"cmp"
	"maps"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// applyAtomic returns the possible results of an atomic group: it "charges all or none". The rules are in
// fsm/atomic.go.
func (m *model) applyAtomic(ops []Op) []candidate {
	// Errors that don't depend on the buckets.
	wrong := make([]api.Code, len(ops))
	first := make([]*Place, len(ops))
	known := 0
	ids := map[string]bool{}
	for i := range ops {
		op := &ops[i]
		switch code := m.validate(op); {
		case op.Kind != wire.Take: // "Only takes may be in it."
			wrong[i] = api.InvalidRequest
		case code != "":
			wrong[i] = code
		case op.RequestID != "" && ids[op.RequestID]: // "or has an id twice, is refused"
			wrong[i] = api.RequestIDReused
		default:
			ids[op.RequestID] = true
			first[i], wrong[i] = m.ids.recall(op, m.now)
			if first[i] != nil {
				known++
			} else if wrong[i] == "" {
				wrong[i] = op.Set.refusal
			}
		}
	}
	if slices.Contains(wrong, api.NotLeader) { // this error takes precedence, and every operation gets it
		return []candidate{failAll(len(ops), api.NotLeader)}
	}

	var candidates []candidate
	for _, start := range m.starts(m.instant(), ops, wrong, first) {
		candidates = append(candidates, m.tryAtomic(ops, start, wrong, first, known))
	}
	return candidates[:min(len(candidates), maxPossible)]
}

// start is a possible state before an atomic group.
type start struct {
	buckets map[BucketName]*bucket
	in      map[BucketName]BucketName // the bucket of each key, which may be an overflow bucket
	pools   map[string]*bucket        // for each pool, a bucket that holds its levels
}

// trial holds the buckets of a group while its takes are charged. "The same is true for takes that use the same pool."
type trial struct {
	buckets map[BucketName]*bucket
	spent   map[BucketName]int64
	pools   map[string]*bucket // the bucket that was charged last, by policy
}

func newTrial(start start) *trial {
	return &trial{clones(start.buckets), map[BucketName]int64{}, map[string]*bucket{}}
}

// at returns the current bucket for an operation.
func (t *trial) at(name BucketName, op *Op) *bucket {
	b := t.buckets[name]
	b.adopt(op.Set)
	if last := t.pools[name.Policy]; last != nil {
		b = b.withPoolLevels(last)
		t.buckets[name] = b
	}
	return b
}

// exceedsBurst reports whether a take of cost can never pass together with the earlier ones.
func (t *trial) exceedsBurst(name BucketName, b *bucket, cost int64) bool {
	for i := range b.set.Limits {
		spent := t.spent[name]
		if i >= b.set.keyLimits() {
			spent = t.spent[name.Pool()]
		}
		if l := &b.set.Limits[i]; l.Algorithm != wire.Concurrency && spent+cost > l.Burst {
			return true
		}
	}
	return false
}

// charged records that a take was charged to b.
func (t *trial) charged(name BucketName, b *bucket, cost int64) {
	t.spent[name] += cost
	if b.pool != nil {
		t.spent[name.Pool()] += cost
		t.pools[name.Policy] = b
	}
}

// starts returns the possible states of the group's buckets.
func (m *model) starts(at instant, ops []Op, wrong []api.Code, first []*Place) []start {
	starts := []start{{}}
	for i := range ops {
		own := ops[i].name()
		if _, met := starts[0].in[own]; met || wrong[i] != "" || first[i] != nil {
			continue
		}
		var more []start
		for _, s := range starts {
			for _, name := range m.names(&ops[i], len(ops)) {
				states := []*bucket{s.buckets[name]}
				if states[0] == nil {
					states = nil
					for _, stored := range m.stored(name) {
						for _, b := range possible(stored, ops[i].Set, at) {
							b.adopt(ops[i].Set)
							if other := s.pools[name.Policy]; other != nil {
								states = append(states, b.withPool(other.pool))
							} else {
								states = append(states, m.join(b)...)
							}
						}
					}
				}
				for _, b := range states {
					next := start{map[BucketName]*bucket{name: b}, map[BucketName]BucketName{own: name}, map[string]*bucket{}}
					if b.pool != nil {
						next.pools[name.Policy] = b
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
func (m *model) tryAtomic(ops []Op, start start, wrong []api.Code, first []*Place, known int) candidate {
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
			if b.set.permits && !b.set.Off {
				code = api.PermitRequired
			} else if t.exceedsBurst(name, b, op.Cost) && !b.set.Off && !b.set.shadow {
				code = api.CostExceedsBurst
			} else if w, ok, charged := chargeMember(b, op, t.exceedsBurst(name, b, op.Cost)); charged {
				t.charged(name, b, op.Cost)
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
			outcomes[i] = outcome{verdict: Repeated, first: first[i]}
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
func decideAtomic(ops []Op, start start, passes bool, wait uint64) candidate {
	outcomes := make([]outcome, len(ops))
	t := newTrial(start)
	before := clones(start.buckets)
	for i := range ops {
		op := &ops[i]
		name := start.in[op.name()]
		b := t.at(name, op)
		before[name].adopt(op.Set)
		if !passes {
			outcomes[i] = outcome{verdict: Denied, answer: denyGroup(b, before[name], op, wait)}
			outcomes[i].use(name)
		}
		w, ok, charged := chargeMember(b, op, t.exceedsBurst(name, b, op.Cost))
		if charged {
			t.charged(name, b, op.Cost)
		}
		if !passes {
			continue
		}
		a := b.describe(b.scarcest(), 0)
		if !ok { // denied, but in shadow mode
			if op.Cost <= b.set.minBurst {
				a = b.deny(op.Price(), op.maxWait)
			}
			a.Shadowed, w = true, 0
		}
		a.Allowed, a.WaitMS = true, millis(w)
		outcomes[i] = outcome{verdict: Allowed, answer: a}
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
		t.buckets[BucketName{policy, poolKey}] = b.poolPart()
	}
	return candidate{outcomes: outcomes, buckets: t.buckets}
}

// chargeMember charges a take of a group, into debt if necessary. It doesn't if the policy is off, or if it is in shadow
// and the take would be denied.
func chargeMember(b *bucket, op *Op, never bool) (wait uint64, ok, charged bool) {
	if b.set.Off {
		return 0, true, false
	}
	if b.set.shadow && never {
		return 0, false, false
	}
	if wait, ok = b.borrow(op.Price(), op.maxWait); ok {
		return wait, true, true
	}
	again := b.untilRetry(wait, op.Price(), op.maxWait)
	if b.set.shadow {
		return again, false, false
	}
	b.charge(op.Price(), wait)
	return again, false, true
}

// denyGroup returns the answer to a take of a denied group: "every result is a denial with the limits' values from
// before the group, and the retry-after of the binding limit is the longest wait of the group". b includes the charges of
// earlier takes in the group, and before doesn't.
func denyGroup(b, before *bucket, op *Op, longest uint64) *Answer {
	binding := b.scarcest()
	a := b.describe(binding, 0)
	if op.Cost <= b.set.minBurst { // otherwise, waiting doesn't help
		if w, i := b.longestWait(op.Price()); w > 0 {
			binding = i
		}
		a = b.deny(op.Price(), op.maxWait)
	}
	for i := range before.levels {
		a.Limits[i].Remaining = max(0, before.left(i))
		a.Limits[i].ResetAfterMS = millis(before.untilFresh(i))
	}
	a.Limits[binding].RetryAfterMS = millis(longest)
	a.bind(binding)
	return a
}

func clones(m map[BucketName]*bucket) map[BucketName]*bucket {
	c := make(map[BucketName]*bucket, len(m))
	for name, b := range m {
		c[name] = b.clone()
	}
	return c
}
