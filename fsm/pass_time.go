package fsm

import (
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
)

// PassTime brings a shard from a backup or a stopped node to the time of day now, as if it had been running without
// callers: buckets refill, holds and blocks end, and buckets switch to other limits at each of the changes.
//
// It goes around the log, so the machine must not be a replica. If the shard doesn't know the time of day, or is ahead of
// now, no time passes.
func (m *Machine) PassTime(changes []policy.Change, now int64) error {
	for _, c := range changes {
		m.idleUntil(min(c.At, now))
		for batch, sets := range m.Switches(c.LimitsOf, c.Edits) {
			var w EntryWriter
			w.Add(batch, sets)
			if err := m.applyWithoutLog(w.Seal(0)); err != nil {
				return err
			}
		}
	}
	m.idleUntil(now)
	m.mu.Lock()
	defer m.mu.Unlock()
	// A restore counts all buckets as just used, so the full ones would hold on to their places under max_keys.
	m.store.Sweep(m.store.Len() + 1)
	m.ledger.Sweep(m.store.Now(), m.ledger.Len()+1, m.accounting.IsReserved)
	m.store.Sets.RemoveUnused()
	m.publishStats()
	return nil
}

// idleUntil advances cluster time to a time of day. It settles each hold at the moment when it expires.
func (m *Machine) idleUntil(wall int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	st := m.store
	knowsTimeOfDay := st.WallOffset != 0 && st.Timestamp <= calendar.MaxTime
	if !knowsTimeOfDay || wall <= st.Now().Wall {
		return
	}
	m.accounting.Erased = m.accounting.ErasedBetween(st.Now().Wall, wall+1)
	end := st.Timestamp + uint64(wall-st.Now().Wall)
	for h := st.Holds.FirstExpired(end); h != nil; h = st.Holds.FirstExpired(end) {
		st.Timestamp = max(st.Timestamp, h.Expires)
		m.decider.ExpireHold(h)
	}
	st.Timestamp = end
	m.decider.Settled.Expire(end, m.decider.Settled.Len())
}

// applyWithoutLog applies an entry of operations, but keeps the index and the timestamp.
func (m *Machine) applyWithoutLog(entry []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.events = nil
	_, err := m.applyOps(entry[header.Size:])
	return err
}
