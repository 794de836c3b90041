package fsm

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/internal/wire"
)

// An import sets what some limits have used, and the current rows of their meters. It may also name a meter whose limit
// the key's override lacks or has renamed.
//
// For a key with meters, nothing from before can lower the imported number. An open reservation gives nothing back to
// those limits, and the tokens of live leases are charged on top, so that they can return theirs.

// setUsed applies an import. b is the key's own bucket.
func (m *Machine) setUsed(op *operation, b *bucket, res *result) opError {
	s := b.set
	noRoom := m.needsOverflowBucket(b) && (s.meters == nil || !m.ledger.Knows(m.accountOf(op, false)))
	for name := range op.Costs.All() {
		if i := s.importedLimit(name); i >= 0 {
			noRoom = m.lacksRoomForTally(b, i) || noRoom
		} else if !s.hasMeter(name) {
			return opErrorf(api.InvalidRequest, "policy %q has no limit %q with tokens for this key", s.policyName, name)
		}
	}
	if noRoom {
		return opErrorf(api.Conflict, "policy %q has no room for another key; raise its max_keys or bucket-memory",
			s.policyName)
	}
	for name, tokens := range op.Costs.All() {
		if i := s.importedLimit(name); i >= 0 {
			if s.meters != nil {
				tokens = min(tokens+b.leasedTokens, algorithm.MaxBurst)
				m.detachReservations(b, s.limitNames[i])
			}
			b.levels[i] = s.limits[i].WithUsed(tokens, b.at)
		}
	}
	m.holds.attachLeasesAndClamp(b)
	m.storeBucket(b)
	m.tallyImport(op, b)
	for i := range s.meters {
		mt := &s.meters[i]
		if tokens := mt.costOf(price{-1, op.Costs}); tokens >= 0 {
			m.ledger.Import(m.accountOf(op, false), &mt.Meter, b.at.Wall, tokens)
		}
	}
	res.Status = wire.StatusState
	m.holds.attachPermits(b) // storing has cleared them
	b.describeForCost(res, 1)
	return opError{}
}

// importedLimit returns the index of the limit that an import sets under this name, or -1.
func (s *limitSet) importedLimit(name string) int {
	i := s.indexOf(name)
	for j := range s.meters {
		if s.meters[j].Name == name {
			i = s.meters[j].limit
		}
	}
	if i < 0 || i >= s.numKeyLimits || s.limits[i].CountsPermits() {
		return -1
	}
	return i
}

// detachReservations keeps b's open reservations from giving tokens back to a limit.
func (m *Machine) detachReservations(b *bucket, limit string) {
	for _, h := range m.holds.Of(b.set.nameOf(b.key)) {
		if j := h.set.indexOf(limit); h.kind == wire.Reserve && j >= 0 {
			m.replaceHold(h, func(h *hold) { h.unpaid |= 1 << j })
		}
	}
}
