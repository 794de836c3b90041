package client

import (
	"slices"

	"github.com/rlstore/rlstore/api"
)

// routes says where each key belongs. It is never changed, only replaced.
type routes struct {
	policies    *policyCache
	clusterID   string
	bySlot      *[api.Slots]*sender
	leaders     map[uint32]leader // by shard
	unreachable []string          // base URLs of nodes that the reporting node can't reach
}

type leader struct {
	node *endpoint // nil if unknown
	term uint64    // newest known term of the shard
}

// sender returns the sender of an item's shard.
func (r *routes) sender(it *item) *sender { return r.bySlot[r.policies.slot(it)] }

// split calls f with the items of each shard, in their order. f must not keep them. An atomic batch goes to the
// shard of its first item, which checks that it owns the others.
func (r *routes) split(items []item, f func(*sender, []item)) {
	if len(items) == 1 || len(items) > 0 && items[0].atomic {
		f(r.sender(&items[0]), items)
		return
	}
	var senders []*sender
	var parts [][]item
	for i := range items {
		s := r.sender(&items[i])
		n := slices.Index(senders, s)
		if n < 0 {
			n, senders, parts = len(senders), append(senders, s), append(parts, newItems())
		}
		parts[n] = append(parts[n], items[i])
	}
	for n, s := range senders {
		f(s, parts[n])
		freeItems(parts[n])
	}
}
