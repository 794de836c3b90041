package wire

import (
	"encoding/binary"
	"iter"
	"maps"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire/codec"
)

// Costs gives each limit a cost. For each limit, sorted by name, it holds the name's length, the name and the
// cost, with both numbers as uvarints. As a result, equal costs are equal strings, and decoding allocates nothing.
//
// [Op.Check] doesn't enforce the order, and enforcing it would need a new format. If a name is repeated, its first
// cost counts.
type Costs string

// MaxCosts exceeds the number of limits in any policy, including its pool.
const MaxCosts = 32

// NewCosts encodes a map from limit names to costs.
func NewCosts(costs map[string]int64) Costs {
	if len(costs) == 0 {
		return ""
	}
	var b []byte
	for _, name := range slices.Sorted(maps.Keys(costs)) {
		b = binary.AppendUvarint(codec.AppendString(b, name), uint64(costs[name]))
	}
	return Costs(b)
}

// All iterates over names and costs. Malformed bytes yield the cost -1.
func (c Costs) All() iter.Seq2[string, int64] {
	return func(yield func(string, int64) bool) {
		for rest := string(c); rest != ""; {
			end := min(1+int(rest[0]), len(rest)) // valid names are shorter than 128 bytes
			cost, n := binary.Uvarint([]byte(rest[end:min(len(rest), end+binary.MaxVarintLen64)]))
			if n <= 0 {
				yield("", -1)
				return
			}
			if !yield(rest[1:end], int64(cost)) {
				return
			}
			rest = rest[end+n:]
		}
	}
}

// Of returns the cost for a limit, or fallback if c doesn't name it.
func (c Costs) Of(limit string, fallback int64) int64 {
	for name, cost := range c.All() {
		if name == limit {
			return cost
		}
	}
	return fallback
}

func (op *Op) checkCosts() error {
	if !op.Kind.allowsCosts() {
		return invalidf("a %s can't have costs", op.Kind)
	}
	return op.Costs.check()
}

func (c Costs) check() error {
	n := 0
	for name, cost := range c.All() {
		n++
		if n > MaxCosts || name == "" || len(name) > 64 {
			return invalidf("costs can have up to %d limit names, each 1 to 64 bytes long", MaxCosts)
		}
		if cost < 0 || cost > api.MaxCost {
			return invalidf("the cost for %q is %d; it must be 0 to %d", name, cost, api.MaxCost)
		}
	}
	return nil
}
