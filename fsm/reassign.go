package fsm

import (
	"errors"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// Reassign gives a recovered shard exactly the slots that routes has for it. It makes up for the forks that its log
// lacks, and returns their children by id. version is that of the slot map.
//
// It goes around the log, so the machine must not be a replica.
func (m *Machine) Reassign(routes *[api.Slots]uint32, version uint64) (children map[uint32]*Machine, _ error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !formats.Splits.In(m.store.Format) { // the cluster has split, so it was upgraded
		m.store.Format = formats.Splits.Since()
		m.upgrade()
	}
	var slots [api.MaxShards + 1]store.Slots
	for slot, shard := range routes {
		if shard == m.shard || m.store.Owned.Has(uint16(slot)) {
			slots[shard].Add(uint16(slot))
		}
	}
	if m.shard != 0 && slots[0].Len() > 0 {
		return nil, errors.New("the slot map gives slots to the catalog")
	}
	children = map[uint32]*Machine{}
	for id := range uint32(len(slots)) {
		if id == m.shard || slots[id].Len() == 0 {
			continue
		}
		m.store.Owned = slots[id] // a fork takes a single range, so it must see no others
		children[id] = m.fork(&Fork{Version: version, Child: id, To: api.Slots - 1, MemoryLimit: m.store.MemoryLimit})
	}
	m.store.Owned = slots[m.shard]
	m.store.Owned.Version = version
	m.store.Sets.RemoveUnused()
	m.publishStats()
	return children, nil
}
