package fsm

import (
	"fmt"

	"github.com/rlstore/rlstore/api"
)

// ownership is the set of slots that the shard owns.
type ownership struct {
	version uint64                 // of the slot map; 0 for a new shard
	slots   [api.Slots / 64]uint64 // bitmap
	n       int                    // number of slots
}

func (o *ownership) has(slot uint16) bool { return o.slots[slot/64]>>(slot%64)&1 != 0 }

// ranges returns the owned slots as the fewest ranges, in order.
func (o *ownership) ranges(shard uint32) (r []api.SlotRange) {
	for s := range uint16(api.Slots) {
		if !o.has(s) {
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

// add checks a range of slots, and adds it if own is true.
func (o *ownership) add(from, to uint64, own bool) error {
	if from > to || to >= api.Slots {
		return fmt.Errorf("there are no slots %d to %d", from, to)
	}
	for s := from; own && s <= to; s++ {
		if !o.has(uint16(s)) {
			o.slots[s/64] |= 1 << (s % 64)
			o.n++
		}
	}
	return nil
}
