package store

import (
	"fmt"

	"github.com/rlstore/rlstore/api"
)

// Slots is the set of slots that a shard owns.
type Slots struct {
	Version uint64                 // of the slot map; 0 for a new shard
	bits    [api.Slots / 64]uint64 // one for each slot
	count   int
}

// Has reports whether a slot is in the set.
func (o *Slots) Has(slot uint16) bool { return o.bits[slot/64]>>(slot%64)&1 != 0 }

// Len returns the number of slots.
func (o *Slots) Len() int { return o.count }

// Add adds a slot.
func (o *Slots) Add(slot uint16) {
	if !o.Has(slot) {
		o.bits[slot/64] |= 1 << (slot % 64)
		o.count++
	}
}

// AddRange checks a range of slots, and adds it if own is true.
func (o *Slots) AddRange(from, to uint64, own bool) error {
	if from > to || to >= api.Slots {
		return fmt.Errorf("there are no slots %d to %d", from, to)
	}
	for slot := from; own && slot <= to; slot++ {
		o.Add(uint16(slot))
	}
	return nil
}

// Ranges returns the slots as the fewest ranges, in order.
func (o *Slots) Ranges(shard uint32) (r []api.SlotRange) {
	for s := range uint16(api.Slots) {
		if !o.Has(s) {
			continue
		}
		if n := len(r); n > 0 && r[n-1].To+1 == s {
			r[n-1].To = s
		} else {
			r = append(r, api.SlotRange{From: s, To: s, Shard: shard})
		}
	}
	return r
}

// Share returns the shard's share of a cluster-wide limit, rounded up.
func (o *Slots) Share(limit int64) int { return ShareOf(limit, o.count) }

// ShareOf is [Slots.Share] for any number of slots.
func ShareOf(limit int64, slots int) int {
	return int((uint64(limit)*uint64(slots) + api.Slots - 1) / api.Slots)
}
