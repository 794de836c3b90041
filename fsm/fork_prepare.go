package fsm

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/accounting"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/fsm/ledger"
	"github.com/rlstore/rlstore/fsm/retries"
)

// The sides of a fork, as shards for [state.divide].
const (
	neitherSide = iota // the shard doesn't own the slot
	parentSide
	childSide
)

// These bound one step of a preparation, so that it takes a few milliseconds.
const (
	recordsPerStep    = 16_384 // but at least one stripe
	maxStripesPerStep = 16
	idsPerStep        = 8192
)

// forkPreparation is the plan that the tables follow, and how far they have come.
type forkPreparation struct {
	sides        *[api.Slots]uint32 // by slot; nil without a plan
	stripes      int                // that the current round has prepared
	isCatchingUp bool               // a round has been completed
}

// PrepareFork does one step of a coming fork's work, and reports whether that completes a round. After the first round,
// the fork and each further round read only the buckets, usage rows and request ids that have been added since.
//
// It changes only the layout in memory, so it is optional, and may be called from any goroutine. It uses only the
// version and the slots of f.
func (m *Machine) PrepareFork(f Fork) (isDone bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.broken != nil || f.Version <= m.store.Owned.Version {
		return true
	}
	m.plan(&f)
	p := &m.preparation
	step := maxStripesPerStep
	if !p.isCatchingUp {
		recordsPerStripe := 1 + (m.store.Len()+m.ledger.Len())/table.Stripes
		step = max(1, min(recordsPerStep/recordsPerStripe, step))
	}
	for end := min(p.stripes+step, table.Stripes); p.stripes < end; p.stripes++ {
		m.store.Prepare(p.stripes)
		m.ledger.Prepare(p.stripes)
	}
	hasAllIDs := m.decider.RequestIDs.Prepare(idsPerStep)
	if p.stripes < table.Stripes || !hasAllIDs {
		return false
	}
	p.stripes = 0
	p.isCatchingUp = true
	return true
}

// plan returns the side of each slot after a fork, and makes that the plan unless it already is.
func (st *state) plan(f *Fork) *[api.Slots]uint32 {
	var sides [api.Slots]uint32
	for slot := range uint16(api.Slots) {
		switch {
		case !st.store.Owned.Has(slot):
		case f.From <= slot && slot <= f.To:
			sides[slot] = childSide
		default:
			sides[slot] = parentSide
		}
	}
	if planned := st.preparation.sides; planned != nil && *planned == sides {
		return planned
	}
	planned := new(sides)
	stays := func(slot uint16) bool { return planned[slot] == parentSide }
	moves := func(slot uint16) bool { return planned[slot] == childSide }
	st.store.Plan(moves)
	st.ledger.Plan(func(a ledger.Account, key string) bool { return moves(accounting.SlotOf(a, key)) })
	st.decider.RequestIDs.Plan(retries.NewSide(stays), retries.NewSide(moves))
	st.preparation = forkPreparation{sides: planned}
	return planned
}
