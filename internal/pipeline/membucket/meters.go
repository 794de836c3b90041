package membucket

import (
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/internal/wire"
)

// A key has meters if the cluster records its usage. The answers to its leases and syncs say so. This file has what a
// table remembers from all answers, so that it can also record a key that first appears in an outage.

// noticeRestore retires all entries if an answer has another [wire.Windows.Restore] than the last one, because the
// cluster may no longer know their leases. It never calls [Config.Send].
func (t *Table) noticeRestore(id uint64) {
	if t.restore.Load() == id || t.restore.Swap(id) == id {
		return
	}
	for _, stored := range t.entries.Range {
		e := stored.(*entry)
		e.mu.Lock()
		e.retireWithoutSending(t.now())
		e.mu.Unlock()
	}
}

// clusterClock estimates the cluster's time of day. It is safe for concurrent use, but concurrent samples may count as
// one.
type clusterClock struct {
	own    func() int64 // this machine's time of day, for as long as the cluster hasn't told its own
	offset atomic.Int64 // the cluster's time of day minus the instant; 0 if unknown
}

// timeOfDay returns the cluster's time of day, in nanoseconds. now must be recent unless the cluster has answered.
func (c *clusterClock) timeOfDay(now instant) int64 {
	if offset := c.offset.Load(); offset != 0 {
		return int64(now) + offset
	}
	return c.own()
}

// plausibleDelay is how old an answer may be if the table doesn't know when it was asked for.
const plausibleDelay = 250 * time.Millisecond

// observe notes that the cluster's clock has shown clusterTime between asked and now. asked is 0 if it is unknown. The
// estimate moves only as far as it must, so a late answer doesn't spoil it.
func (c *clusterClock) observe(asked, now instant, clusterTime int64) {
	lowest, old := clusterTime-int64(now), c.offset.Load()
	offset := old
	if old == 0 {
		if offset = c.own() - int64(now); offset > lowest+int64(plausibleDelay) {
			offset = lowest
		}
	}
	if offset = max(offset, lowest); asked != 0 {
		offset = min(offset, clusterTime-int64(asked))
	}
	if offset == 0 { // that would mean unknown
		offset = 1
	}
	if offset != old {
		c.offset.Store(offset)
	}
}

// policyMeters remembers which policies have keys with meters. It is safe for concurrent use.
type policyMeters struct {
	byName sync.Map // to knownMeters
	added  atomic.Int64
}

type knownMeters struct {
	revision uint64
	step     int64 // fits all keys that were seen; 0 if none had meters
}

// maxKnownPolicies is twice a full catalog with all anonymous parts, so only deleted policies can fill it.
const maxKnownPolicies = 40_000

// learn notes the answer to an operation with WantsReceipt.
func (p *policyMeters) learn(policy string, set *wire.LimitSet, res *wire.Result) {
	isLenient := set.Mode == wire.ModeSoft || !set.FallsBackTo(wire.FailClosed) || set.Enforcement == wire.EnforceOff
	if !isLenient || set.IsFromAction() || policy == "" || wire.IsExternal(policy) {
		return
	}
	next := knownMeters{set.Revision, res.Windows.Step}
	if next.step == 0 && res.Receipt != "" {
		next.step = stepOfLimits(set)
	}
	stored, ok := p.byName.Load(policy)
	known, _ := stored.(knownMeters)
	if known.revision == next.revision {
		next.step = gcd(next.step, known.step)
	}
	if ok && next == known {
		return
	}
	if !ok && p.added.Add(1)%maxKnownPolicies == 0 {
		p.byName.Clear()
	}
	p.byName.Store(strings.Clone(policy), next)
}

// guessStep returns [wire.Windows.Step] for a key that the cluster can't be asked about, or 0 if it has no meters. set
// is as in [Table.AfterOutage]. If in doubt, it assumes that each fixed window has a meter.
func (t *Table) guessStep(policy string, set *wire.LimitSet) int64 {
	if wire.IsExternal(policy) {
		return 0
	}
	if t.cfg.Policy == nil { // the set is from the catalog
		if meters := set.AllMeters(); meters != nil {
			return wire.WindowStep(meters)
		}
		return 0
	}
	stored, _ := t.meters.byName.Load(policy)
	if known, ok := stored.(knownMeters); ok && known.revision >= set.Revision {
		return known.step
	}
	return stepOfLimits(set)
}

// stepOfLimits returns a step that fits all fixed windows of a set, or 0 if it has none.
func stepOfLimits(set *wire.LimitSet) (step int64) {
	for i := range set.Limits {
		if l := &set.Limits[i]; l.Algorithm.Traits().Calendar && l.Burst > 0 { // a block has no burst
			step = gcd(step, wire.WindowStep([]wire.Meter{{PerNS: l.PerNS}}))
		}
	}
	return step
}

func gcd(a, b int64) int64 {
	for b != 0 {
		a, b = b, a%b
	}
	return a
}
