package check

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/rlstore/rlstore/cluster-test/oracle"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file matches places that no answer names with requests whose answer names no place.

// sign returns what a request has in common with the places that it explains.
func (q *request) sign() (signature string) {
	for _, op := range q.ops {
		l := oracle.Op{Kind: op.Kind, Key: op.Key, RequestID: op.RequestID}
		l.TTL, l.CancelOnExpiry, l.KeepUsage = op.ttl(), op.CancelOnExpiry, op.KeepUsage
		l.Receipt, _ = wire.ParseReceipt(op.Receipt) // a damaged one matches no place
		copy(l.Hold[:], op.Hold)
		signature += sign(&l, op.Policy, op.price(), op.Atomic != 0)
	}
	return signature
}

func signPlaces(places []*place) (signature string) {
	for _, p := range places {
		signature += sign(p.Op, p.Op.Set.Policy, p.Op.Price(), p.batch != nil)
	}
	return signature
}

func sign(op *oracle.Op, policy string, price oracle.Price, atomic bool) string {
	var details []any
	switch {
	case renews(op.Kind):
		details = []any{op.Hold, op.TTL}
	case op.Kind.ActsOnHold():
		details = []any{op.Hold}
	case op.Kind == wire.Lease: // nodes replace the slot in the id
		details = []any{policy, op.Key, op.Hold[2:]}
	case op.Kind == wire.SetUsed: // nodes replace the name of an override's limit with that of the policy's
		details = []any{policy, op.Key}
		for _, used := range wire.Costs(price.Costs).All() {
			details = append(details, used)
		}
		price.Costs = ""
	case op.Kind.MakesHold(): // the caller may not know its id
		details = []any{policy, op.Key, op.TTL, op.CancelOnExpiry}
	default:
		details = []any{policy, op.Key, op.KeepUsage, op.Receipt}
	}
	return fmt.Sprintf("%v %s %#v %q %#v\n", atomic, op.Kind, price, op.RequestID, details)
}

// matching holds the places and requests with the same signature.
type matching struct {
	places   []*place
	requests []*request
	refused  []*request // certainly not applied; only to report AppliedAnyway instead of Unrequested
}

// match matches as many places as possible. It gives each place, in order, the possible request that returned first.
func (c *checker) match(m *matching) {
	slices.SortStableFunc(m.places, func(a, b *place) int {
		return cmp.Or(cmp.Compare(a.late, b.late), cmp.Compare(a.early, b.early))
	})
	open := slices.SortedFunc(slices.Values(m.requests), func(a, b *request) int { return cmp.Compare(a.ret, b.ret) })
	for _, p := range m.places {
		for _, q := range m.requests {
			if q.call <= p.late && q.ret >= p.early {
				p.suspects = append(p.suspects, q.ops[0])
			}
		}
		if i := slices.IndexFunc(open, func(q *request) bool { return q.call <= p.late && q.ret >= p.early }); i >= 0 {
			open = slices.Delete(open, i, i+1)
		} else if i := slices.IndexFunc(m.refused, func(q *request) bool { return q.call <= p.late }); i >= 0 {
			c.add(AppliedAnyway, "%s was told that nothing was applied, but the log has a %s", m.refused[i].ops[0], p)
		} else {
			c.add(Unrequested, "nobody asked for the %s; %d similar requests have no answer", p, len(m.requests))
		}
	}
	for _, q := range open {
		if q.done {
			c.add(LostReset, "%s was answered, but no log has it between its call and its return", q.ops[0])
		}
	}
}
