package api

import (
	"fmt"
	"strings"
)

// Slots is the number of slots. Each key belongs to a slot, and each slot to a shard. The number
// never changes.
const Slots = 4096

// Slot returns the slot of a key, 0 to Slots-1: xxhash64(Tag(key)) mod 4096.
func Slot(key string) uint16 { return uint16(Hash(Tag(key)) % Slots) }

// Tag returns the part of a key that determines its slot: the text inside the first "{…}", or the
// whole key if there is none or it is empty. Keys with the same tag are in the same shard, so an
// atomic batch can use them together.
func Tag(key string) string {
	open := strings.IndexByte(key, '{')
	if open < 0 {
		return key
	}
	if n := strings.IndexByte(key[open+1:], '}'); n > 0 {
		return key[open+1 : open+1+n]
	}
	return key
}

// SlotRange assigns the slots From to To, inclusive, to a shard.
type SlotRange struct {
	From  uint16 `json:"from"`
	To    uint16 `json:"to"`
	Shard uint32 `json:"shard"`
}

// SlotMap maps slots to shards. Ranges are sorted, do not overlap, and cover all slots. Version
// increases with every change.
type SlotMap struct {
	Version uint64      `json:"version"`
	Ranges  []SlotRange `json:"ranges"`
}

// EvenSlotMap returns the map of a new cluster, which has version 1 and divides the slots evenly.
func EvenSlotMap(shards uint32) SlotMap {
	m := SlotMap{Version: 1}
	for s := range shards {
		m.Ranges = append(m.Ranges, SlotRange{
			From:  uint16(uint64(s) * Slots / uint64(shards)),
			To:    uint16(uint64(s+1)*Slots/uint64(shards) - 1),
			Shard: s + 1,
		})
	}
	return m
}

// Table returns the shard of each slot. It fails if ranges overlap, leave out a slot, or use shard
// 0, which is the catalog.
func (m SlotMap) Table() (*[Slots]uint32, error) {
	var t [Slots]uint32
	next := 0
	for _, r := range m.Ranges {
		if int(r.From) != next || r.To < r.From || r.To >= Slots || r.Shard == 0 {
			return nil, fmt.Errorf("slot map version %d: bad range %d-%d of shard %d", m.Version, r.From, r.To, r.Shard)
		}
		for s := int(r.From); s <= int(r.To); s++ {
			t[s] = r.Shard
		}
		next = int(r.To) + 1
	}
	if next != Slots {
		return nil, fmt.Errorf("slot map version %d: covers %d of %d slots", m.Version, next, Slots)
	}
	return &t, nil
}
