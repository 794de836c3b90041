package fsm

import (
	"fmt"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// warning is the warn_at of a limit. Warnings are rate-limited like anything else: each takes the only token
// of a hidden bucket that has the limit's window. So a key gets one per window, even if its level goes up and
// down, or if the leader changes.
type warning struct {
	limit      int   // index in limitSet.limits
	threshold  int64 // tokens used
	unit       string
	encodedSet string // the limit set of the hidden buckets
}

// warningMark is part of the policy name of every hidden warning bucket. No real name contains it.
const warningMark = " warns of "

func warningsOf(set *wire.LimitSet) (list []warning) {
	for i, l := range set.Limits {
		if l.WarnAt == 0 || l.Algorithm.Traits().Permits {
			continue
		}
		// The name includes the burst, so that a limit can warn again after it is raised.
		name := fmt.Sprintf("%s%s%s %d", set.Policy, warningMark, l.Name, l.Burst)
		once := wire.LimitSet{Policy: name, Limits: []wire.Limit{{Rate: 1, Burst: 1, PerNS: l.PerNS}}}
		if l.Algorithm.Traits().Calendar {
			once.Limits[0].Algorithm, once.Limits[0].StartsOn, once.Zone = l.Algorithm, l.StartsOn, set.Zone
		}
		threshold := (l.Burst*int64(l.WarnAt) + 99) / 100 // rounded up
		list = append(list, warning{i, threshold, l.Unit, string(wire.AppendLimitSet(nil, &once))})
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
	if used < w.threshold || isOverflowKey(key) {
		return
	}
	s, _ := m.sets.intern(w.encodedSet, m.format) // made from a valid set
	var once bucket
	m.loadBucket(&once, s, key, s.bucketHashOf(key))
	if !once.allows(uniformPrice(1)) || m.needsOverflowBucket(&once) {
		return
	}
	once.charge(uniformPrice(1), 0)
	m.storeKeyAndWarn(&once)
	m.effects.events = append(m.effects.events, api.Event{
		Type: api.EventWarning, Policy: b.set.policyName, Key: strings.Clone(shown),
		LimitName: b.set.limitNames[w.limit], Used: used, Limit: l.Burst, Unit: w.unit,
	})
}

// poolWarningKey returns the key of a pool's warning buckets. It hashes to the pool's slot.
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
		key := h.set.estimateKey(h.key, w.limit)
		hs.estimates[key] += sign * h.price().forLimit(h.set, w.limit)
		if hs.estimates[key] == 0 {
			delete(hs.estimates, key)
		}
	}
}
