package limiter

import (
	"maps"
	"math/rand/v2"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/limiter/delivery"
)

const (
	// The leader times about one in sampleEvery operations. By Little's law, the sum of their waits gives the average
	// number of waiting operations. A larger batch counts as only this many, so that a few of them are no overload.
	sampleEvery = 64
	// loadWindow is how long that average must be at least busyQueueLength.
	loadWindow = 2 * time.Second
	// With fewer than minSamples in a window, a shard has stalled, and a split wouldn't help.
	minSamples = 16
	// Even an idle shard makes a take wait for the entry in progress and for its own. A split can't shorten that. So the
	// average wait must also be as long as overloadedCommits commits, which leaves a margin for disks that vary.
	overloadedCommits = 5
	// maxKeySamples is enough to know a slot's share to within about a tenth.
	maxKeySamples = 128

	reportOverloadFor  = 10 * time.Second
	reportCrossSlotFor = 24 * time.Hour // covers nightly jobs
)

// loadMonitor collects an [api.Load].
type loadMonitor struct {
	crossSlotUntil  atomic.Int64         // a time of the limiter's clock
	leastCommitTime func() time.Duration // see [Config]

	mu        sync.Mutex // guards the maps, which are by shard
	windows   map[uint32]*loadSamples
	overloads map[uint32]overload
}

// loadSamples are the samples of one shard in one window.
type loadSamples struct {
	start, waited  time.Duration
	slotMapVersion uint64
	count          int
	keys           []keySample
}

type keySample struct {
	bucketID // empty if the operation acts on a hold
	slot     uint16
	pool     bool
	ops      int // how many operations it stands for
}

type overload struct {
	api.Overload
	until          time.Duration
	slotMapVersion uint64 // after a split, the advice would be wrong
}

// Load says which of the shards that this node leads are overloaded, and whether a split could break atomic batches.
func (l *Limiter) Load() api.Load { return l.load.report(l.clock.Now(), l.catalog.SlotMapVersion()) }

func (m *loadMonitor) report(now time.Duration, slotMapVersion uint64) api.Load {
	load := api.Load{CrossSlotBatches: int64(now) < m.crossSlotUntil.Load()}
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, shard := range slices.Sorted(maps.Keys(m.overloads)) {
		if o := m.overloads[shard]; now < o.until && o.slotMapVersion == slotMapVersion {
			load.Overloads = append(load.Overloads, o.Overload)
		}
	}
	return load
}

// noteAtomic records if the keys of an atomic batch share their shard only by luck.
func (l *Limiter) noteAtomic(pl *plan) {
	if slices.ContainsFunc(pl.requests, func(r plannedRequest) bool { return r.slot != pl.requests[0].slot }) {
		l.load.crossSlotUntil.Store(int64(l.clock.Now() + reportCrossSlotFor))
	}
}

func shouldSample(part *delivery.Part) bool { return rand.IntN(sampleEvery) < part.Batch.N }

// sample records a part that has waited for its shard from start until now.
func (m *loadMonitor) sample(part *delivery.Part, start, now time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.windows == nil {
		m.windows, m.overloads = map[uint32]*loadSamples{}, map[uint32]overload{}
	}
	w := m.windows[part.Shard]
	if w == nil || w.slotMapVersion != part.SlotMapVersion {
		w = &loadSamples{start: start, slotMapVersion: part.SlotMapVersion}
		m.windows[part.Shard] = w
	}
	w.count++
	w.waited += now - start
	if len(w.keys) < maxKeySamples {
		w.keys = append(w.keys, randomKey(part))
	}
	if length := now - w.start; length >= loadWindow {
		if m.isOverload(w, length) {
			m.overloads[part.Shard] = overload{findCause(part.Shard, w.keys), now + reportOverloadFor, w.slotMapVersion}
		}
		delete(m.windows, part.Shard)
	}
}

// isOverload reports whether many operations have waited in a window, and not just for the disks and the network.
func (m *loadMonitor) isOverload(w *loadSamples, length time.Duration) bool {
	if w.count < minSamples || w.waited*sampleEvery < length*busyQueueLength {
		return false
	}
	averageWait := w.waited / time.Duration(w.count)
	return m.leastCommitTime == nil || averageWait >= overloadedCommits*m.leastCommitTime()
}

func randomKey(part *delivery.Part) keySample {
	s, pick := keySample{ops: max(part.Batch.N, sampleEvery)}, rand.IntN(part.Batch.N)
	for i, op := range part.Batch.All() {
		if i < pick {
			continue
		}
		if op.Kind.ActsOnHold() {
			s.slot = op.Hold.ID.Slot()
		} else {
			set := part.Sets[op.PolicyIndex]
			s.bucketID, s.slot, s.pool = bucketID{set.Policy, op.Key}.clone(), set.Slot(op.Key), set.PoolLimits != 0
		}
		break
	}
	return s
}

// findCause looks for a slot with at least half of the operations.
func findCause(shard uint32, samples []keySample) api.Overload {
	bySlot, byKey, total := map[uint16]int{}, map[bucketID]int{}, 0
	for _, s := range samples {
		bySlot[s.slot] += s.ops
		byKey[s.bucketID] += s.ops
		total += s.ops
	}
	o, most := api.Overload{Shard: shard}, 0
	for _, s := range samples {
		if s.key != "" && 2*bySlot[s.slot] >= total && byKey[s.bucketID] > most {
			most = byKey[s.bucketID]
			o.Policy, _ = api.CutAnonymous(s.policy)
			o.Key, o.Pool, o.Percent = s.key, s.pool, 100*bySlot[s.slot]/total
		}
	}
	return o
}
