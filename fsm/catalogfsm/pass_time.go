package catalogfsm

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

// TickEvery is how often, in nanoseconds, the leader writes cluster time to the log while anything in the catalog has an
// expiry time. A restart of a majority of the nodes may lose that much time.
const TickEvery = 60 * 1_000_000_000

// maxChanges is about how many changes [Machine.PassTime] returns at most, because each can make a shard search all its
// buckets. Beyond that, several overrides end together, with the last of them.
const maxChanges = 64

// PassTime brings a catalog from a backup or a stopped node forward in time, and removes what expires on the way. from is
// the time of day of its timestamp, and to the one to reach. The result is for the PassTime of the shards.
//
// It goes around the log, so the machine must not be a replica.
func (m *Machine) PassTime(from, to int64) []policy.Change {
	m.mu.Lock()
	defer m.mu.Unlock()
	v, start := m.view.Load(), m.timestamp
	if logged, ok := v.TimeOfDay(start); ok && min(from, to) < logged { // or an until would end before its time
		v = new(*v)
		v.followClock(Clock{Wall: min(from, to)}, start)
	}
	if from < to {
		m.timestamp = max(start, expiresAt(start, api.Duration(to-from)))
	}
	changes := []policy.Change{{At: from, LimitsOf: v.LimitSet}}
	for _, now := range append(v.overrideExpiries(m.timestamp), m.timestamp) {
		now = max(now, start)
		if next := v.cloneForEntry(v.Index); !new(Expire).apply(next, now).Unchanged {
			changes = append(changes, policy.Change{
				At: from + int64(now-start), LimitsOf: next.LimitSet, Edits: next.EditsSince(v),
			})
			v = next
		}
	}
	m.view.Store(v)
	return changes
}

// overrideExpiries returns when overrides expire up to a cluster time, in order. It keeps [maxChanges] of those times.
func (v *View) overrideExpiries(until uint64) (kept []uint64) {
	var all []uint64
	for _, p := range v.expiring.from("") {
		for _, o := range p.expired(until) {
			for layer := range o.layers() {
				if hasExpired(layer.expires, until) {
					all = append(all, layer.expires)
				}
			}
		}
	}
	slices.Sort(all)
	all = slices.Compact(all)
	for group := range slices.Chunk(all, 1+len(all)/maxChanges) {
		kept = append(kept, group[len(group)-1])
	}
	return kept
}
