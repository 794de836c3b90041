package fsm

import (
	"cmp"

	"github.com/rlstore/rlstore/fsm/accounting"
	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/decide"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/legacy"
	"github.com/rlstore/rlstore/fsm/outbox"
	"github.com/rlstore/rlstore/fsm/retries"
	"github.com/rlstore/rlstore/fsm/store"
	"github.com/rlstore/rlstore/internal/cluster/fair"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// state is everything that a snapshot contains. It is identical on all replicas that have applied the same
// entries, except for the layout of its tables in memory.
type state struct {
	store        *store.Store // also has the format, the time and the slots
	ledger       *ledger.Ledger
	accounting   *accounting.Accounts
	decider      *decide.Decider
	callerMemory *fair.Share // memory used by request ids, sessions and holds; see package retries
	outbox       *outbox.Queue
	webhook      WebhookState
	restore      pendingRestore
	preparation  forkPreparation // part of that layout
}

// newState returns an empty state whose parts are connected, and report to m.
func (m *Machine) newState() state {
	st := state{
		ledger:       new(ledger.Ledger),
		callerMemory: &fair.Share{Total: m.wholeCallerMemory()},
		outbox:       new(outbox.Queue),
	}
	st.store = store.New(store.Config{
		Decode: legacy.DecodeSet, Ledger: st.ledger, CallerMemory: st.callerMemory, Reports: &m.reports,
	})
	st.accounting = accounting.New(st.store, st.ledger, legacy.NewKeeper(st.store), m.emit)
	st.decider = decide.New(decide.Config{
		Shard: m.shard, Store: st.store, Accounts: st.accounting, Ledger: st.ledger, CallerMemory: st.callerMemory,
		NoShortcut: m.options.noShortcut,
	})
	return st
}

func (m *Machine) wholeCallerMemory() int { return cmp.Or(m.options.CallerMemory, retries.MaxMemory) }

// maxCallerMemory returns the limit for the next entry. It follows from the state, so snapshots omit it.
func (m *Machine) maxCallerMemory() int {
	st := m.store
	share := retries.ShareOfMemory(st.Format, m.wholeCallerMemory(), st.Owned.Len(), st.Owned.Share(st.MemoryLimit))
	return min(share, cmp.Or(m.options.CallerMemory, share))
}

// upgrade brings the state to the rules of its format. Buckets and holds follow when they are next used.
func (st *state) upgrade() {
	if formats.Ledger.In(st.store.Format) {
		legacy.MoveToLedger(st.store, st.ledger)
	}
	st.store.Sets.Upgrade(st.store.Format)
}

// validLimits returns a key's limits from the catalog, with the rules of the shard's format. The set is nil if they are
// invalid. It changes nothing in st.
func (st *state) validLimits(p *policy.Set) bucket.Edition {
	e, err := st.store.Sets.Decode(p.Encoded, st.store.Format)
	if err != nil || e.Set.Problem != nil {
		return bucket.Edition{}
	}
	return e
}
