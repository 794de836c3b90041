package check

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
)

// checkOwners checks that a request explains every operation in the logs, and that every answered operation is there.
//
// Most answers name their place. The other places are matched with requests of the same kind, policy, key, cost and
// request id. Each request explains at most one place, between its call and its return.
//
// Nodes may repeat operations on reservations and permits, because their ids make that safe. So one request explains
// every place with its id.
func (c *checker) checkOwners(places [][]*place) {
	for _, shard := range places {
		c.windows(shard)
	}
	c.checkAtomics()
	groups := map[string]*matching{}
	group := func(signature string) *matching {
		m := groups[signature]
		if m == nil {
			m = &matching{}
			groups[signature] = m
		}
		return m
	}
	byHold := c.byHold()
	met := map[string]bool{}
	for _, shard := range places {
		for _, p := range shard {
			ps := p.unowned()
			if ps == nil {
				continue
			}
			if id := p.op.holdKey(); id != "" {
				if met[id] && p.op.makesHold() || slices.ContainsFunc(byHold[id], func(at int) bool { return c.explains(at, p) }) {
					continue
				}
				met[id] = true
			}
			m := group(signPlaces(ps))
			m.places = append(m.places, p)
		}
	}
	for _, q := range c.requests() {
		op := &c.h.Ops[q.ops[0]]
		switch {
		case op.Kind == Peek || op.malformed() != "" || op.placed() || op.offLog() && !op.mayHaveBeenSent():
		case op.Outcome != NotApplied && op.holdKey() != "":
		case op.Outcome == NotApplied:
			// Only to report NotAppliedWas instead of Unasked.
			if m := groups[c.sign(q)]; m != nil {
				m.refused = append(m.refused, q)
			}
		default:
			m := group(c.sign(q))
			m.requests = append(m.requests, q)
		}
	}
	c.checkHoldOpsLogged(places)
	for _, signature := range slices.Sorted(maps.Keys(groups)) {
		groups[signature].run(c)
	}
}

// windows finds out when each place of a shard can have been appended: after the calls of all earlier places, and
// before the returns of all later ones.
func (c *checker) windows(shard []*place) {
	for _, p := range shard {
		for _, at := range c.byPlace[commitKey{p.shard, p.index, p.offset}] {
			if c.placed[at] == p {
				p.late = min(p.late, c.h.Ops[at].Return)
			}
		}
	}
	early := int64(0)
	for _, p := range shard {
		if p.owner >= 0 && !c.h.Ops[p.owner].Answer.Duplicate {
			early = max(early, c.h.Ops[p.owner].Call)
		}
		p.early = early
	}
	late := int64(Forever)
	for _, p := range slices.Backward(shard) {
		late = min(late, p.late)
		p.late = late
	}
}

// unowned returns the places at p that a request must explain: p itself, or the atomic group that starts there.
func (p *place) unowned() []*place {
	if !p.verdict.decided() || p.op.kind == Peek || p.isInternal() {
		return nil
	}
	ps := []*place{p}
	if p.group != nil {
		ps = p.group
		if ps[0] != p {
			return nil
		}
	}
	for _, p := range ps {
		if p.owner >= 0 || p.maybe {
			return nil
		}
	}
	return ps
}

// holdKey identifies all attempts of an operation on a reservation or a permit. It is "" for other operations. Nodes may
// change the first two bytes of the id.
func (op *logOp) holdKey() string {
	if op.actsOnHold() || op.makesHold() && op.kind != Lease {
		return string(op.kind) + string(op.hold[2:])
	}
	return ""
}

// holdKey is also "" if the caller doesn't know the id.
func (op *Op) holdKey() string {
	if op.Hold == nil || op.Kind == Lease {
		return ""
	}
	return string(op.Kind) + string(op.Hold[2:])
}

// byHold returns the requests that may have been applied, by holdKey.
func (c *checker) byHold() map[string][]int {
	by := map[string][]int{}
	for at := range c.h.Ops {
		op := &c.h.Ops[at]
		if op.malformed() != "" || op.Outcome == NotApplied {
			continue
		}
		key := op.holdKey()
		if p := c.placed[at]; p != nil && p.op != nil && key == "" { // the log knows it
			key = p.op.holdKey()
		}
		if key != "" {
			by[key] = append(by[key], at)
		}
	}
	return by
}

// checkHoldOpsLogged finds answered renewals and releases that are in no log.
func (c *checker) checkHoldOpsLogged(places [][]*place) {
	byHold := map[string][]*place{}
	for _, shard := range places {
		for _, p := range shard {
			if (p.op.renews() || p.op.kind == Release) && p.verdict != failed && p.verdict != replayed {
				byHold[p.op.holdKey()] = append(byHold[p.op.holdKey()], p)
			}
		}
	}
	for at := range c.h.Ops {
		op := &c.h.Ops[at]
		if !op.renews() && op.Kind != Release || op.Outcome != Done || op.placed() || op.malformed() != "" {
			continue
		}
		if !slices.ContainsFunc(byHold[op.holdKey()], func(p *place) bool { return c.explains(at, p) && op.Return >= p.early }) {
			c.report.add(LostCharge, "%s was answered, but no log has it between its call and its return", op.describe(at))
		}
	}
}

// explains reports whether a place may be an attempt of a request. An earlier attempt can be applied after the answer
// to a later one.
func (c *checker) explains(at int, p *place) bool {
	op := &c.h.Ops[at]
	return op.Call <= p.late && op.cost() == p.op.cost &&
		(op.ttl() == p.op.ttl || !p.op.renews() && !p.op.makesHold())
}

// request is an operation or an atomic batch of the history.
type request struct {
	ops       []int
	call, ret int64
	done      bool
}

func (c *checker) requests() (all []*request) {
	atomic := map[int64]*request{}
	for at := range c.h.Ops {
		op := &c.h.Ops[at]
		if q := atomic[op.Atomic]; op.Atomic != 0 && q != nil {
			q.ops = append(q.ops, at)
			continue
		}
		// "It may have been applied, once, at any time after Call."
		q := &request{ops: []int{at}, call: op.Call, ret: Forever, done: op.Outcome == Done && !op.mayHaveBeenSent()}
		if q.done {
			q.ret = op.Return
		}
		all = append(all, q)
		if op.Atomic != 0 {
			atomic[op.Atomic] = q
		}
	}
	return all
}

// sign returns what a request has in common with the places that it explains; see signPlaces.
func (c *checker) sign(q *request) string {
	var b strings.Builder
	for _, at := range q.ops {
		op := &c.h.Ops[at]
		name := bucketName{op.Policy, op.Key}
		if op.actsOnHold() {
			name = bucketName{}
		}
		id := op.RequestID
		switch {
		case op.Kind == Reserve || op.Kind == Acquire:
			id += fmt.Sprint(" ", op.ttl(), op.CancelOnExpiry)
		case op.renews():
			id = fmt.Sprintf("%x %d", op.Hold, op.ttl())
		default:
			id += fmt.Sprintf("%x", op.Hold)
		}
		signOne(&b, op.Atomic != 0, op.Kind, name.policy, name.key, op.price(), id)
	}
	return b.String()
}

func signPlaces(ps []*place) string {
	var b strings.Builder
	for _, p := range ps {
		id := p.op.requestID
		switch kind := p.op.kind; {
		case kind == Reserve || kind == Acquire:
			id += fmt.Sprint(" ", p.op.ttl, p.op.rule == 1)
		case p.op.renews():
			id = fmt.Sprintf("%x %d", p.op.hold, p.op.ttl)
		case kind == Lease || p.op.actsOnHold():
			id += fmt.Sprintf("%x", p.op.hold)
		}
		signOne(&b, p.group != nil, p.op.kind, p.op.set.policy, p.op.key, p.op.price(), id)
	}
	return b.String()
}

func signOne(b *strings.Builder, atomic bool, kind OpKind, policy, key string, cost price, id string) {
	if strings.HasPrefix(policy, inlinePrefix) {
		policy = "" // a recorder may leave it out; see Op.is
	}
	fmt.Fprintf(b, "%v %s %q %q %#v %q\n", atomic, kind, policy, key, cost, id)
}

// matching holds the places and requests with the same signature.
type matching struct {
	places   []*place
	requests []*request
	refused  []*request // certainly not applied
}

// run matches as many places as possible. It gives each place, in order, the possible request that returned first.
func (m *matching) run(c *checker) {
	slices.SortStableFunc(m.places, func(a, b *place) int {
		return cmp.Or(cmp.Compare(a.late, b.late), cmp.Compare(a.early, b.early))
	})
	slices.SortFunc(m.requests, func(a, b *request) int { return cmp.Compare(a.call, b.call) })
	var open []*request // sorted by return
	next := 0
	lost := func(q *request) {
		if q.done {
			c.report.add(LostReset, "%s was answered, but no log has it between its call and its return",
				c.h.Ops[q.ops[0]].describe(q.ops[0]))
		}
	}
	for _, p := range m.places {
		for next < len(m.requests) && m.requests[next].call <= p.late {
			open = insertSorted(open, m.requests[next], func(q *request) int64 { return q.ret })
			next++
		}
		for len(open) > 0 && open[0].ret < p.early {
			lost(open[0])
			open = open[1:]
		}
		if len(open) == 0 {
			m.unexplained(c, p)
			continue
		}
		q := open[0]
		open = open[1:]
		p.owner = q.ops[0]
		for i, member := range p.group {
			member.owner = q.ops[i]
		}
	}
	for _, q := range slices.Concat(open, m.requests[next:]) {
		lost(q)
	}
}

func (m *matching) unexplained(c *checker, p *place) {
	for _, q := range m.refused {
		if q.call <= p.late {
			c.report.add(NotAppliedWas, "%s was told that nothing was applied, but the log has a %s",
				c.h.Ops[q.ops[0]].describe(q.ops[0]), p.describe())
			return
		}
	}
	c.report.add(Unasked, "nobody asked for the %s; %d similar requests have no answer", p.describe(), len(m.requests))
}

// checkAtomics checks that the takes of an atomic batch are next to each other in the log.
func (c *checker) checkAtomics() {
	for _, q := range c.requests() {
		if c.h.Ops[q.ops[0]].Atomic == 0 || !q.done {
			continue
		}
		first := c.placed[q.ops[0]]
		for i, at := range q.ops {
			op, p := &c.h.Ops[at], c.placed[at]
			if p == nil || first == nil || !op.placed() || op.Answer.Duplicate {
				continue // reported by another check, or decided in another group
			}
			if len(first.group) != len(q.ops) || first.group[i] != p {
				c.report.add(OtherPlace, "%s is number %d in an atomic batch of %d, but it is at %s, and the first one at %s",
					op.describe(at), i, len(q.ops), p, first)
			}
		}
	}
}
