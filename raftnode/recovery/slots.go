package recovery

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
)

// layout assigns the slots of the new cluster. The catalog and each shard may be from before or after any split. But a
// slot only ever moves to a shard with a higher id, so the highest id that claims it is right.
type layout struct {
	founded uint32 // the number of shards before any split
	shards  uint32
	routes  [api.Slots]uint32
	plan    *catalogfsm.View // the catalog, without the splits that must have been canceled
}

// version is that of the slot map. Each split adds one to it, and one shard.
func (l *layout) version() uint64 { return uint64(l.shards-l.founded) + 1 }

func (l *layout) hasSplit() bool { return l.shards > l.founded }

// findLayout reads all shards to learn their slots. catalog is empty if it is lost.
func findLayout(sources []*source, catalog *catalogfsm.View) (*layout, error) {
	l := &layout{founded: uint32(sources[0].node.Shards), plan: catalog}
	l.shards = l.founded + uint32(max(1, catalog.SlotMapVersion())) - 1
	for _, src := range sources {
		l.shards = max(l.shards, slices.Max(src.node.Groups()))
	}
	owned, knows, copies := map[uint32][]api.SlotRange{}, map[uint32]uint32{}, newFinder(sources)
	for id := uint32(1); id <= l.shards; id++ {
		s, err := copies.newest(id)
		if err != nil {
			return nil, err
		}
		owned[id] = s.shard.Slots()
		knows[id] = l.founded + uint32(s.shard.Stats().SlotMapVersion) - 1 // the shards as of its last fork
		l.shards = max(l.shards, knows[id])
	}
	l.claim(api.EvenSlotMap(l.founded).Ranges)
	if !l.hasSplit() {
		return l, nil
	}
	for id, ranges := range owned {
		l.dropCanceledSplits(id, ranges, knows[id])
	}
	l.claim(l.plan.WithSplitsUpTo(l.shards).SlotMap.Ranges)
	for _, ranges := range owned {
		l.claim(ranges)
	}
	l.fillUnknownShards(owned)
	return l, nil
}

// dropCanceledSplits shortens the plan until it agrees with a shard, which had some slots when there were that many shards.
// The catalog may be from before a cancel, and later splits give the same ids to other slots.
func (l *layout) dropCanceledSplits(id uint32, ranges []api.SlotRange, shards uint32) {
	for len(ranges) > 0 && len(l.plan.Splits) > 0 && contradicts(l.plan.WithSplitsUpTo(shards), id, ranges, shards) {
		shorter := *l.plan
		shorter.Splits = shorter.Splits[:len(shorter.Splits)-1]
		l.plan = &shorter
	}
}

// contradicts reports whether the slot map of v can't have led to the slots that a shard had when there were that many shards.
func contradicts(v *catalogfsm.View, id uint32, ranges []api.SlotRange, shards uint32) bool {
	if v.Shards() < int(id) || v.Shards() > int(shards) { // v lacks the shard, or is newer
		return false
	}
	slots := 0
	for _, r := range ranges {
		for slot := r.From; slot <= r.To; slot++ {
			if v.Route(slot) != id {
				return true
			}
			slots++
		}
	}
	return v.Shards() == int(shards) && slots != v.SlotCounts()[id] // otherwise, it may have split again
}

func (l *layout) claim(ranges []api.SlotRange) {
	for _, r := range ranges {
		for slot := r.From; slot <= r.To; slot++ {
			l.routes[slot] = max(l.routes[slot], r.Shard)
		}
	}
}

// fillUnknownShards finds slots for the shards that no file describes, because each shard needs some. The first gets those
// that their last known owners have given away. Any other gets half of the largest shard.
func (l *layout) fillUnknownShards(owned map[uint32][]api.SlotRange) {
	for id := l.founded + 1; id <= l.shards; id++ {
		if slices.Contains(l.routes[:], id) {
			continue
		}
		var free []int
		byShard := make([][]int, id)
		for slot, shard := range l.routes {
			if shard > id {
				continue
			}
			byShard[shard] = append(byShard[shard], slot)
			hasSlot := func(r api.SlotRange) bool { return int(r.From) <= slot && slot <= int(r.To) }
			if owned[shard] != nil && !slices.ContainsFunc(owned[shard], hasSlot) {
				free = append(free, slot)
			}
		}
		if free == nil {
			largest := slices.MaxFunc(byShard, func(a, b []int) int { return len(a) - len(b) })
			free = largest[len(largest)/2:]
		}
		for _, slot := range free {
			l.routes[slot] = id
		}
	}
}

// fit gives a shard its slots. The keys that leave may be all that is left of another shard, so it offers them to copies.
func (l *layout) fit(s *state, lastRestoreID uint64, copies *finder) error {
	if !l.hasSplit() || s.Lost {
		return nil
	}
	if stats := s.shard.Stats(); lastRestoreID != 0 && stats.PendingRestoreID == lastRestoreID {
		s.Index++ // end the restore first, because its chunks can't be divided
		if _, err := s.shard.Apply(s.Index, fsm.EncodeRestoreEnd(stats.Timestamp, lastRestoreID, true)); err != nil {
			return err
		}
	}
	children, err := s.shard.Reassign(&l.routes, l.version())
	for id, machine := range children {
		s.CutOff = true // it lacks the fork
		copies.offer(s.child(id, machine))
	}
	return err
}
