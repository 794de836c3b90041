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
	m.sweep(m.table.Len() + m.parked.Len() + 1)
	m.ledger.Sweep(m.moment(), m.ledger.Len()+1)
	m.sets.removeUnused()
	m.publishStats()
	return nil
}

// idleUntil advances cluster time to a time of day. It settles each hold at the moment when it expires.
func (m *Machine) idleUntil(wall int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.wallOffset == 0 || m.stamp > calendar.MaxTime || wall <= m.moment().Wall {
		return
	}
	m.erased = m.erasedBetween(m.moment().Wall, wall+1)
	end := m.stamp + uint64(wall-m.moment().Wall)
	for h := m.holds.FirstExpired(end); h != nil; h = m.holds.FirstExpired(end) {
		m.stamp = max(m.stamp, h.Expires)
		m.expireHold(h)
	}
	m.stamp = end
	m.settled.Expire(end, m.settled.Len())
}

// applyWithoutLog applies an entry of operations, but keeps the index and the stamp.
func (m *Machine) applyWithoutLog(entry []byte) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.effects = effects{ledgerLen: m.ledger.Len()}
	_, err := m.applyOps(entry[header.Size:])
	return err
}
