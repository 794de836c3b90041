package fsm

import (
	"slices"
	"strconv"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/internal/wire"
)

// warning is the warn_at of a limit. A share is what the key has used, without its open reservations, over its total: the
// limit, plus the credits that it has or has spent in this window.
//
// The ledger remembers each threshold that was reached, for the limit's window or period. So it warns once, even if the
// level goes up and down or the leader changes, until the total grows. These records need no room, because only a key
// with a bucket gets them.
type warning struct {
	limit    int     // index in limitSet.limits
	percents []uint8 // ascending
	unit     string
}

func warningsOf(set *wire.LimitSet) (list []warning) {
	for i, l := range set.Limits {
		if l.WarnAt != 0 && !l.Algorithm.Traits().Permits {
			percents := slices.DeleteFunc(append([]uint8{l.WarnAt}, l.MoreWarnAt[:]...), func(p uint8) bool { return p == 0 })
			list = append(list, warning{i, percents, l.Unit})
		}
	}
	return list
}

// warnIfReached emits the warnings that are due for b. The exhausted limits have just denied something, which counts as
// 100% unless the key has used nothing.
func (m *Machine) warnIfReached(b *bucket, exhausted limitMask) {
	if b.set.acts && m.format >= 4 { // its limits are the policy's, whatever plan the key had
		return
	}
	for n := range b.set.warnings {
		w := &b.set.warnings[n]
		key, shown, total := b.key, b.key, b.total(w.limit)
		if w.limit >= b.set.numKeyLimits {
			key, shown = poolWarningKey(b.set.policyName), ""
		}
		used := total - b.leftInAll(w.limit) + b.levels[w.limit].Excess - m.holds.estimated(b, w.limit)
		if used <= 0 || isOverflowKey(key) {
			continue
		}
		for _, percent := range w.percents {
			reached := used >= (total*int64(percent)+99)/100
			if percent == 100 { // after a downgrade, a key can be above its total and still have credits
				reached = reached && (!b.drawsOnCredits(w.limit) || b.credits.balance == 0) || exhausted.has(w.limit)
			}
			if reached && m.claimWarning(b.set, w, percent, key, total) {
				m.emit(b.set, api.Event{
					Type: api.EventWarning, Policy: b.set.policyName, Key: strings.Clone(shown), LimitName: b.set.limitNames[w.limit],
					Threshold: strconv.Itoa(int(percent)) + "%", Used: used, Limit: total, Unit: w.unit,
				})
			}
		}
	}
}

// warnIfDenied emits the warnings for an operation that b has decided.
func (m *Machine) warnIfDenied(op *operation, b *bucket, res *result) {
	if res.exhausted != 0 && op.Kind != wire.Peek && b.blockedFor == 0 && m.format >= 4 {
		m.warnIfReached(b, res.exhausted)
	}
}

func (w *warning) id(s *limitSet, percent uint8) ledger.Warning {
	return ledger.Warning{Limit: s.limitNames[w.limit], Percent: int64(percent), Per: int64(s.limits[w.limit].Per)}
}

// claimWarning records that a key has reached a threshold. It returns false if the key has had that warning.
func (m *Machine) claimWarning(s *limitSet, w *warning, percent uint8, key string, total int64) bool {
	if m.format < 4 {
		return m.claimHiddenWarning(s, w.limit, key)
	}
	l, k, now := &s.limits[w.limit], s.ledgerKey(key), m.moment()
	if m.ledger.HasWarned(k, w.id(s, percent), total, now) ||
		percent == w.percents[0] && m.ledger.HasWarned(k, w.id(s, 0), total, now) {
		return false
	}
	m.ledger.SetWarned(k, w.id(s, percent), total, m.stamp, quietAfter(l, now, l.Per))
	return true
}

// lowerWarnedTotals tells the ledger of credits that have expired or were voided, so that a smaller top-up still counts
// as growth.
func (m *Machine) lowerWarnedTotals(b *bucket) {
	for _, w := range b.set.warnings {
		for _, percent := range w.percents {
			if b.drawsOnCredits(w.limit) && !b.set.acts {
				m.ledger.HasWarned(b.ledgerKey(), w.id(b.set, percent), b.total(w.limit), b.at)
			}
		}
	}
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
type estimateKey struct {
	keyspace, key, limit string
	window               int64 // 1 more than the start of the window that was charged, or 0 for any
}

func (s *limitSet) estimateKey(key string, limit int) estimateKey {
	if limit >= s.numKeyLimits {
		key = poolKey
	}
	return estimateKey{s.keyspace, key, s.limitNames[limit], 0}
}

// countsByWindow reports whether h's estimate concerns only the warnings of its own fixed windows.
func (h *hold) countsByWindow() bool { return h.set.warnings != nil && h.set.format >= 4 }

// estimated returns how much of what limit i of b has used belongs to open reservations.
func (hs *holdStore) estimated(b *bucket, i int) int64 {
	key := b.set.estimateKey(b.key, i)
	tokens := hs.estimates[key]
	if l := &b.set.limits[i]; l.Algorithm.Traits().Calendar && len(hs.estimates) > 0 {
		key.window = l.Calendar().Start(b.at.Wall) + 1
		tokens += hs.estimates[key]
	}
	return tokens
}

// countEstimates adds a reservation to hs.estimates (sign 1) or subtracts it (sign -1). Warnings ignore
// open reservations, because a generous estimate would use up the window's only warning.
func (hs *holdStore) countEstimates(h *hold, sign int64) {
	if h.kind != wire.Reserve || h.uncharged {
		return
	}
	for _, w := range h.set.warnings {
		key := h.set.estimateKey(h.Key, w.limit)
		if l := &h.set.limits[w.limit]; l.Algorithm.Traits().Calendar && h.countsByWindow() {
			key.window = l.Calendar().Start(h.wall) + 1
		}
		hs.estimates[key] += sign * h.price().forLimit(h.set, w.limit)
		if hs.estimates[key] == 0 {
			delete(hs.estimates, key)
		}
	}
}
