package fsm

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
)

// Reassign gives a recovered shard exactly the slots that routes has for it. It makes up for the forks that its log
// lacks, and returns their children by id. version is that of the slot map.
//
// It goes around the log, so the machine must not be a replica.
func (m *Machine) Reassign(routes *[api.Slots]uint32, version uint64) (children map[uint32]*Machine, _ error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.format < 4 { // the cluster has split, so it was upgraded
		m.format = 4
		m.upgrade()
	}
	var slots [api.MaxShards + 1]ownedSlots
	for slot, shard := range routes {
		_ = slots[shard].add(uint64(slot), uint64(slot), shard == m.shard || m.owned.has(uint16(slot)))
	}
	children = map[uint32]*Machine{}
	for id := range uint32(len(slots)) {
		if id == m.shard || slots[id].count == 0 {
			continue
		}
		m.owned = slots[id] // a fork takes a single range, so it must see no others
		entry := EncodeFork(m.stamp, Fork{Version: version, Child: id, To: api.Slots - 1, MemoryLimit: m.memoryLimit})
		forked, err := m.applyFork(entry[header.Size:])
		if err != nil {
			return nil, err
		}
		children[id] = forked.Machine
	}
	m.owned = slots[m.shard]
	m.owned.version = version
	m.sets.removeUnused()
	m.publishStats()
	return children, nil
}
