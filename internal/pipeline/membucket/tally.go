package membucket

import (
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// tally counts the takes that an entry has decided since the last [Table.Tallies]. Only monitoring uses it.
//
// A take first adds to the counters, and then checks isListed. Tallies first clears isListed, and then reads the
// counters. Each take is therefore collected exactly once, even if its entry has left the table.
type tally struct {
	isListed atomic.Bool       // in tallyList.entries
	denial   api.TalliedDenial // guarded by tallyList.mu
	stripes  [8]tallyStripe    // a single one would cost concurrent takes a fifth more time
}

type tallyStripe struct {
	_               [48]byte // so that each stripe has its own cache line
	allowed, denied atomic.Uint32
	surplus         atomic.Uint64 // tokens beyond one per allowed take, so that most takes write only one counter
}

// stripeOf spreads goroutines over the stripes by the address of d, which is on the goroutine's stack. Any stripe would
// be correct.
func (t *tally) stripeOf(d *Decision) *tallyStripe {
	const goldenRatio = 0x9e3779b97f4a7c15 // the top bits of the product depend on all bits of the address
	hash := uint64(uintptr(unsafe.Pointer(d))) * goldenRatio
	return &t.stripes[hash>>56%uint64(len(t.stripes))]
}

// tallyList has the entries whose tallies may not be zero.
type tallyList struct {
	mu      sync.Mutex
	entries []*entry
}

// addToTally counts a take if d has decided it.
func (e *entry) addToTally(d *Decision, cost int64) {
	if e.tally == nil || !d.Decided() {
		return
	}
	t, s := e.tally, e.tally.stripeOf(d)
	if d.Verdict == Denied {
		if s.denied.Load() == 0 {
			e.describeDenial(d, cost)
		}
		s.denied.Add(1)
	} else {
		s.allowed.Add(1)
		if cost > 1 {
			s.surplus.Add(uint64(cost - 1))
		}
	}
	if !t.isListed.Load() && !t.isListed.Swap(true) {
		e.table.list(e)
	}
}

func (e *entry) describeDenial(d *Decision, cost int64) {
	e.table.tallied.mu.Lock()
	defer e.table.tallied.mu.Unlock()
	set := d.LastState.Set
	e.tally.denial = api.TalliedDenial{
		LimitName: set.Limits[d.Binding].Name, Limit: set.Limits[d.Binding].Burst, Remaining: max(0, d.Remaining),
		Cost: cost, PolicyRevision: set.Revision,
	}
}

func (t *Table) list(e *entry) {
	t.tallied.mu.Lock()
	isFirst := len(t.tallied.entries) == 0
	t.tallied.entries = append(t.tallied.entries, e)
	t.tallied.mu.Unlock()
	if isFirst {
		t.cfg.OnTally()
	}
}

// Tallies returns the takes that leases and soft buckets have decided since its last call. It leaves out the decisions
// of [Table.AfterOutage], because the cluster may have counted those takes already.
func (t *Table) Tallies() []api.Tally {
	t.tallied.mu.Lock()
	entries := t.tallied.entries
	t.tallied.entries = nil
	t.tallied.mu.Unlock()
	rows := make([]api.Tally, 0, len(entries))
	for _, e := range entries {
		if row := e.collectTally(); row.Tokens > 0 || row.Denied > 0 {
			rows = append(rows, row)
		}
	}
	return rows
}

func (e *entry) collectTally() api.Tally {
	t := e.tally
	t.isListed.Store(false)
	row := api.Tally{Policy: e.policy, Key: e.key, Source: api.SourceLease}
	for i := range t.stripes {
		s := &t.stripes[i]
		row.Allowed += s.allowed.Swap(0)
		row.Denied += s.denied.Swap(0)
		row.Tokens += s.surplus.Swap(0)
	}
	row.Tokens += uint64(row.Allowed)
	if e.mode == wire.ModeSoft {
		row.Source = api.SourceSoft
	}
	if row.Denied > 0 {
		e.table.tallied.mu.Lock()
		defer e.table.tallied.mu.Unlock()
		row.Denial = t.denial
	}
	return row
}
