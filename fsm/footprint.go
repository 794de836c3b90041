package fsm

import (
	"cmp"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/accounting"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire"
)

// Footprint is what a policy would have in one shard after some forks. Nodes exchange it as JSON.
type Footprint struct {
	Parent uint32 `json:"parent"` // the shard that has it now
	Shard  uint32 `json:"shard"`
	Policy string `json:"policy"`        // an anonymous part has its own, and all ad hoc limits are [wire.AdHocPrefix]
	Keys   int    `json:"keys"`          // that count against a share of max_keys, which those with a pool don't
	Bytes  int    `json:"bytes"`         // of bucket-memory
	Tag    string `json:"tag,omitempty"` // if set, the keys with this tag have more than a third of Bytes
}

// Footprints says how forks would divide the shard's buckets and ledger, without changing anything. routes maps each slot
// to its future shard. It delays Apply for 1/256 of the records at a time.
func (m *Machine) Footprints(routes *[api.Slots]uint32) []Footprint {
	m.mu.RLock()
	c := census{router: newRecordRouter(m.store, routes), byPolicy: map[policyInShard]*tally{}, bySet: map[setInShard]*tally{}}
	m.mu.RUnlock()
	for stripe := range table.Stripes {
		m.mu.RLock()
		c.countStripe(&m.state, stripe)
		m.mu.RUnlock()
	}

	var all []Footprint
	for in, t := range c.byPolicy { // order-free: sorted below
		f := Footprint{Parent: m.shard, Shard: in.shard, Policy: in.policy, Keys: t.keys, Bytes: t.bytes}
		if t.lead > t.bytes/3 {
			f.Tag = t.tag
		}
		all = append(all, f)
	}
	slices.SortFunc(all, func(a, b Footprint) int {
		return cmp.Or(cmp.Compare(a.Policy, b.Policy), cmp.Compare(a.Shard, b.Shard))
	})
	return all
}

// census adds up the records of a shard.
type census struct {
	router   *recordRouter
	byPolicy map[policyInShard]*tally
	bySet    map[setInShard]*tally // the same ones, for the sets that have been counted
}

type policyInShard struct {
	policy string
	shard  uint32
}

type setInShard struct {
	set   *bucket.Set
	shard uint32
}

func (c *census) countStripe(st *state, stripe int) {
	for _, shelf := range store.Shelves {
		for s, rec := range st.store.InStripe(shelf, stripe) {
			key := rec.Key()
			for _, shard := range c.router.shardsOf(s, key) {
				t := c.tallyOfSet(s, shard)
				t.add(key, store.RecordBytes(s, rec))
				if store.CountsAsKey(shelf, s, key) && !s.Pooled {
					t.keys++
				}
			}
		}
	}
	st.ledger.Sizes(stripe, func(a ledger.Account, key string, bytes int) {
		c.tallyOf(a.Policy, c.router.routes[accounting.SlotOf(a, key)]).add(key, bytes)
	})
}

func (c *census) tallyOfSet(s *bucket.Set, shard uint32) *tally {
	t := c.bySet[setInShard{s, shard}]
	if t == nil {
		t = c.tallyOf(s.Policy, shard)
		t.bytes += store.SetBytes(s)
		c.bySet[setInShard{s, shard}] = t
	}
	return t
}

func (c *census) tallyOf(policy string, shard uint32) *tally {
	if strings.HasPrefix(policy, wire.AdHocPrefix) {
		policy = wire.AdHocPrefix
	}
	t := c.byPolicy[policyInShard{policy, shard}]
	if t == nil {
		t = new(tally)
		c.byPolicy[policyInShard{policy, shard}] = t
	}
	return t
}

// tally counts the records of a policy. It finds their largest tag by Boyer and Moore's majority vote, in constant memory.
type tally struct {
	keys, bytes int
	tag         string // "" stands for all keys without one
	lead        int    // tag has at least this many bytes
}

func (t *tally) add(key string, bytes int) {
	t.bytes += bytes
	tag := api.Tag(key)
	if tag == key {
		tag = ""
	}
	switch {
	case tag == t.tag:
		t.lead += bytes
	case t.lead >= bytes:
		t.lead -= bytes
	default:
		t.tag, t.lead = strings.Clone(tag), bytes-t.lead
	}
}
