package check

import (
	"fmt"
	"maps"
	"slices"

	"github.com/rlstore/rlstore/cluster-test/oracle"
	"github.com/rlstore/rlstore/internal/wire"
)

// checkOwners checks that a request explains every operation in the logs, and that every answered operation is there.
//
// Most answers name their place. The other places are matched with requests of the same kind, policy, key, cost and
// request id. Each request explains at most one place, between its call and its return.
//
// Nodes may repeat operations on reservations and permits, because their ids make that safe. So one request explains
// every place with its id.
func (c *checker) checkOwners(places []*place) {
	requests := c.requests()
	c.checkAtomics(requests)
	c.checkHoldOpsLogged(places)

	matchings := map[string]*matching{}
	matchingOf := func(signature string) *matching {
		if matchings[signature] == nil {
			matchings[signature] = &matching{}
		}
		return matchings[signature]
	}
	byHold := c.byHold()
	byID := map[string][]*request{}
	for _, q := range requests {
		if op := q.ops[0]; op.RequestID != "" && op.Outcome != NotApplied {
			byID[op.RequestID] = append(byID[op.RequestID], q)
		}
	}
	met, givenBack := map[string]bool{}, c.givenBack(places, requests, byHold)
	for _, p := range places {
		unowned := p.unowned()
		if unowned == nil || givenBack[p] {
			continue
		}
		if id := p.holdKey(); id != "" {
			if met[id] && p.Op.Kind.MakesHold() || slices.ContainsFunc(byHold[id], p.mayBeAttemptOf) {
				continue
			}
			met[id] = true
		}
		if slices.ContainsFunc(byID[p.Op.RequestID], func(q *request) bool { return q.mayHaveBeenDeniedAt(unowned) }) {
			continue
		}
		m := matchingOf(signPlaces(unowned))
		m.places = append(m.places, p)
	}
	for _, q := range requests {
		switch op := q.ops[0]; {
		case op.Kind == wire.Peek || op.placed() || op.offLog() && !op.mayHaveBeenSent():
		case op.Outcome == NotApplied:
			m := matchingOf(q.sign())
			m.refused = append(m.refused, q)
		case op.holdKey() == "":
			m := matchingOf(q.sign())
			m.requests = append(m.requests, q)
		}
	}
	for _, signature := range slices.Sorted(maps.Keys(matchings)) {
		c.match(matchings[signature])
	}
}

// mayHaveBeenDeniedAt reports whether some places may be an attempt of q that was denied. Once the denial's wait is over, a retry
// with the same id is decided anew.
func (q *request) mayHaveBeenDeniedAt(ps []*place) bool {
	wasCharged := slices.ContainsFunc(ps, func(p *place) bool { return p.Verdict != oracle.Denied })
	return !wasCharged && q.call <= ps[0].late && q.sign() == signPlaces(ps)
}

// unowned returns the places at p that a request must explain: p itself, or the atomic batch that starts there.
func (p *place) unowned() []*place {
	ps := p.batch
	if ps == nil {
		ps = []*place{p}
	}
	if !p.Verdict.Decided() || p.Op.Kind == wire.Peek || p.internal || ps[0] != p ||
		slices.ContainsFunc(ps, func(p *place) bool { return p.owner != nil }) {
		return nil
	}
	return ps
}

// holdKey identifies all attempts of an operation on a reservation, a permit or a grant. It is "" for other operations.
// Nodes may change the first two bytes of a hold's id.
func (p *place) holdKey() string {
	if op := p.Op; op.Grant != nil {
		return fmt.Sprintln(op.Kind, op.Set.Policy, op.Key, *op.Grant)
	}
	if kind := p.Op.Kind; kind.ActsOnHold() || kind == wire.Reserve || kind == wire.Acquire {
		return kind.String() + string(p.Op.Hold[2:])
	}
	return ""
}

// holdKey is also "" if the caller doesn't know the id.
func (op *Op) holdKey() string {
	if op.Grant != nil {
		return fmt.Sprintln(op.Kind, op.Policy, op.Key, *op.Grant)
	}
	if op.Hold == nil || op.Kind == wire.Lease {
		return ""
	}
	return op.Kind.String() + string(op.Hold[2:])
}

// byHold returns the requests that may have been applied, by holdKey.
func (c *checker) byHold() map[string][]*Op {
	by := map[string][]*Op{}
	for _, op := range c.History.Ops {
		key := op.holdKey()
		if p := c.placeOf[op]; key == "" && p != nil && !op.Stale { // the log knows it
			key = p.holdKey()
		}
		if key != "" && op.Outcome != NotApplied {
			by[key] = append(by[key], op)
		}
	}
	return by
}

// mayBeAttemptOf reports whether p may be an attempt of a request with the same holdKey. An earlier attempt can be
// applied after the answer to a later one.
func (p *place) mayBeAttemptOf(op *Op) bool {
	hasTTL := renews(op.Kind) || op.Kind.MakesHold()
	return op.Call <= p.late && op.cost() == p.Op.Cost && (!hasTTL || op.ttl() == p.Op.TTL)
}

// checkHoldOpsLogged finds answered renewals, releases and changes of credits that are in no log.
func (c *checker) checkHoldOpsLogged(places []*place) {
	byHold := map[string][]*place{}
	for _, p := range places {
		if p.holdKey() != "" && p.Verdict != oracle.Failed && p.Verdict != oracle.Replayed {
			byHold[p.holdKey()] = append(byHold[p.holdKey()], p)
		}
	}
	for _, op := range c.History.Ops {
		if !op.Kind.ActsOnHold() && op.Grant == nil || op.Outcome != Done || op.placed() {
			continue
		}
		isAttempt := func(p *place) bool {
			return p.mayBeAttemptOf(op) && op.Return >= p.early && (op.Grant == nil || op.Answer.SameGrant(p.Answer))
		}
		if !slices.ContainsFunc(byHold[op.holdKey()], isAttempt) {
			c.add(LostCharge, "%s was answered, but no log has it between its call and its return", op)
		}
	}
}

// request is an operation or an atomic batch of the history.
type request struct {
	ops       []*Op
	call, ret int64
	done      bool
}

func (c *checker) requests() (all []*request) {
	atomic := map[int64]*request{}
	for _, op := range c.History.Ops {
		if q := atomic[op.Atomic]; q != nil {
			q.ops = append(q.ops, op)
			continue
		}
		// Without a certain answer, it may have been applied once, at any time after the call.
		q := &request{ops: []*Op{op}, call: op.Call, ret: Forever, done: op.Outcome == Done && !op.mayHaveBeenSent()}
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

// checkAtomics checks that the takes of an atomic batch are next to each other in the log.
func (c *checker) checkAtomics(requests []*request) {
	for _, q := range requests {
		first := c.placeOf[q.ops[0]]
		if q.ops[0].Atomic == 0 || first == nil {
			continue
		}
		for i, op := range q.ops {
			p := c.placeOf[op]
			if p == nil || op.Answer.Duplicate {
				continue // reported by another check, or decided in another batch
			}
			if len(first.batch) != len(q.ops) || first.batch[i] != p {
				c.add(WrongPlace, "%s is number %d in an atomic batch of %d, but it is at %s, and the first one at %s",
					op, i, len(q.ops), op.position(), q.ops[0].position())
			}
		}
	}
}
