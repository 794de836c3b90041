package script

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

type overrides map[string]*policy.Set

func (o overrides) LimitsFor(key string) *policy.Set { return o[key] }

func (p *Policy) decode() *policy.Set {
	set := decodeSet(p.Set)
	if len(p.Overrides) == 0 {
		return set
	}
	decoded := overrides{}
	for key, encoded := range p.Overrides {
		decoded[key] = decodeSet(encoded)
	}
	set.Overrides = decoded
	return set
}

func decodeSet(encoded []byte) *policy.Set {
	set, _, err := wire.CutLimitSet(encoded)
	if err != nil {
		panic(err)
	}
	return policy.NewSet(set)
}

func (c *Change) decode() policy.Change {
	sets := map[string]*policy.Set{}
	for name, p := range c.Policies {
		sets[name] = p.decode()
	}
	limitsOf := func(name string) (*policy.Set, bool) {
		set, ok := sets[name]
		return set, ok
	}
	return policy.Change{At: c.At, LimitsOf: limitsOf, Edits: c.Edits}
}

// ShardsBySlot returns the shard of each slot.
func ShardsBySlot(ranges []api.SlotRange) *[api.Slots]uint32 {
	var shards [api.Slots]uint32
	for _, r := range ranges {
		for slot := r.From; slot <= r.To; slot++ {
			shards[slot] = r.Shard
		}
	}
	return &shards
}
