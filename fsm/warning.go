package fsm

import (
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/internal/wire"
)

// warning is the warn_at of a limit. The ledger remembers each warning for the limit's window or period. So a key gets
// one per window, even if its level goes up and down, or if the leader changes.
type warning struct {
	limit     int   // index in limitSet.limits
	threshold int64 // tokens used
	unit      string
}

func warningsOf(set *wire.LimitSet) (list []warning) {
	for i, l := range set.Limits {
		if l.WarnAt != 0 && !l.Algorithm.Traits().Permits {
			list = append(list, warning{i, (l.Burst*int64(l.WarnAt) + 99) / 100, l.Unit}) // rounded up
		}
	}
	return list
}

// warnIfReached adds an event to the entry's result if b has reached the threshold of w.
func (m *Machine) warnIfReached(w *warning, b *bucket) {
	key, l, v := b.key, &b.set.limits[w.limit], b.levels[w.limit]
	used := l.Burst - l.Left(v, b.at.Stamp) + v.Excess - m.holds.estimates[b.set.estimateKey(key, w.limit)]
	shown := key
	if w.limit >= b.set.numKeyLimits {
		key, shown = poolWarningKey(b.set.policyName), ""
	}
	if used < w.threshold || isOverflowKey(key) || !m.claimWarning(b.set, w.limit, key) {
		return
	}
	m.emit(b.set, api.Event{
		Type: api.EventWarning, Policy: b.set.policyName, Key: strings.Clone(shown),
		LimitName: b.set.limitNames[w.limit], Used: used, Limit: l.Burst, Unit: w.unit,
	})
}

// claimWarning records a key's warning for limit i. It returns false if the key has had it, or if there is no room.
func (m *Machine) claimWarning(s *limitSet, i int, key string) bool {
	if m.format < 4 {
		return m.claimHiddenWarning(s, i, key)
	}
	l, k := &s.limits[i], s.ledgerKey(key)
	w := ledger.Warning{Limit: s.limitNames[i], Burst: l.Burst, Per: int64(l.Per)}
	warned, hasRecord := m.ledger.HasWarned(k, w, m.moment())
	if warned || !hasRecord && !m.hasMemory(s, ledger.RecordBytes(key)) {
		return false
	}
	m.ledger.SetWarned(k, w, m.stamp, quietAfter(l, m.moment(), l.Per))
	return true
}

// quietAfter returns how long a limit doesn't repeat a warning: until its window ends, or else for the given nanoseconds.
func quietAfter(l *algorithm.Limit, at algorithm.Moment, nanos uint64) ledger.Quiet {
	if !l.Algorithm.Traits().Calendar {
		return ledger.Quiet{Nanos: nanos}
	}
	end, _ := l.Calendar().NthStart(at.Wall, 1)
	return ledger.Quiet{Start: l.Calendar().Start(at.Wall), End: end}
}

// poolWarningKey returns the key of a pool's warnings. It hashes to the pool's slot.
func poolWarningKey(policy string) string {
	key, _ := api.CutAnonymous(policy)
	return key
}

// estimateKey names a limit of a bucket or of a pool.
type estimateKey struct{ keyspace, key, limit string }

func (s *limitSet) estimateKey(key string, limit int) estimateKey {
	if limit >= s.numKeyLimits {
		key = poolKey
	}
	return estimateKey{s.keyspace, key, s.limitNames[limit]}
}

// countEstimates adds a reservation to hs.estimates (sign 1) or subtracts it (sign -1). Warnings ignore
// open reservations, because a generous estimate would use up the window's only warning.
func (hs *holdStore) countEstimates(h *hold, sign int64) {
	if h.kind != wire.Reserve || h.uncharged {
		return
	}
	for _, w := range h.set.warnings {
		key := h.set.estimateKey(h.Key, w.limit)
		hs.estimates[key] += sign * h.price().forLimit(h.set, w.limit)
		if hs.estimates[key] == 0 {
			delete(hs.estimates, key)
		}
	}
}
