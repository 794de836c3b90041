package membucket

import (
	"math"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/internal/wire"
)

// modelStore is a model of the cluster with one key and one limit. It uses the cluster's own arithmetic.
type modelStore struct {
	t           *testing.T
	set         wire.LimitSet
	limit       algorithm.Limit
	level       algorithm.Level
	at          algorithm.Moment
	index       uint64
	leases      map[wire.HoldID]*modelLease
	byIndex     map[uint64]*modelLease
	charged     int64 // tokens of all leases so far
	spent       int64 // as reported by the holders
	returned    int64
	expired     int64
	outstanding int64
	nextExpiry  int64 // no lease expires earlier
	synced      int64 // tokens charged by syncs
}

// modelLease is a lease as the cluster knows it, and the tokens really spent from it.
type modelLease struct {
	granted, expires int64
	settled          bool // nobody may spend from it any more
	admitted         int64
}

func newModelStore(t *testing.T, set wire.LimitSet) *modelStore {
	l := set.Limits[0]
	limit := algorithm.Limit{Algorithm: l.Algorithm, Rate: uint64(l.Rate), Per: uint64(l.PerNS), Burst: l.Burst}
	return &modelStore{
		t: t, set: set, limit: limit, level: limit.Fresh(algorithm.Moment{}),
		leases: map[wire.HoldID]*modelLease{}, byIndex: map[uint64]*modelLease{},
	}
}

// advance moves the bucket to a later time. Leases expire in order, and their tokens count
// against the burst until then.
func (s *modelStore) advance(now int64) {
	for now >= s.nextExpiry {
		var first wire.HoldID
		s.nextExpiry = math.MaxInt64
		for id, l := range s.leases {
			if l.expires < s.nextExpiry || l.expires == s.nextExpiry && slices.Compare(id[:], first[:]) < 0 {
				first, s.nextExpiry = id, l.expires
			}
		}
		if now >= s.nextExpiry {
			s.refill(s.nextExpiry)
			s.outstanding -= s.leases[first].granted
			s.expired += s.leases[first].granted
			delete(s.leases, first)
		}
	}
	s.refill(now)
}

func (s *modelStore) refill(now int64) {
	at := algorithm.Moment{Timestamp: uint64(now), Wall: now}
	s.limit.Advance(&s.level, s.at.Timestamp, at, s.outstanding)
	s.limit.Clamp(&s.level, at.Timestamp, s.outstanding)
	s.at = at
}

// apply applies one operation and returns the answer.
func (s *modelStore) apply(now int64, op *wire.Op) *wire.Result {
	s.index++
	s.advance(now)
	res := &wire.Result{Commit: api.Commit{Index: s.index}}
	cost, have := op.Cost, s.limit.Left(&s.level, s.at.Timestamp)
	switch op.Kind {
	case wire.Take:
		res.Status = wire.StatusDenied
		if have >= cost {
			res.Status = wire.StatusAllowed
			s.limit.ChargeSpent(&s.level, s.at.Timestamp, cost)
			cost = 0
		}
	case wire.Lease:
		cost = op.Hold.Need
		res.Status = wire.StatusDenied
		if have >= cost {
			granted := max(cost, min(op.Cost, have/int64(len(s.leases)+2)))
			l := &modelLease{granted: granted, expires: now + op.Hold.TTLMS*1_000_000}
			s.nextExpiry = min(s.nextExpiry, l.expires)
			s.leases[op.Hold.ID], s.byIndex[s.index] = l, l
			s.limit.ChargeSpent(&s.level, s.at.Timestamp, granted)
			s.charged += granted
			s.outstanding += granted
			res.Status, res.Hold = wire.StatusLeased, &wire.HoldResult{ID: op.Hold.ID, Granted: granted}
			cost = 0
		}
	case wire.CommitHold:
		l := s.leases[op.Hold.ID]
		if l == nil {
			res.Status, res.Code = wire.StatusError, api.NotFound
			return res
		}
		if op.Cost != l.admitted {
			s.t.Fatalf("a lease of %d was settled with %d tokens spent, but %d were", l.granted, op.Cost, l.admitted)
		}
		delete(s.leases, op.Hold.ID)
		l.settled = true
		s.outstanding -= l.granted
		s.spent += op.Cost
		s.returned += l.granted - op.Cost
		s.limit.ReturnLeased(&s.level, l.granted-op.Cost)
		s.limit.Clamp(&s.level, s.at.Timestamp, s.outstanding)
		res.Status, res.Hold = wire.StatusSettled, &wire.HoldResult{Committed: op.Cost, Refunded: l.granted - op.Cost}
		return res
	case wire.Sync:
		res.Status = wire.StatusState
		s.synced += cost
		s.limit.ChargeSpent(&s.level, s.at.Timestamp, min(cost, op.Costs.Of(s.set.Limits[0].Name, cost)))
		cost = 1
	}
	s.checkBalance()
	res.Limits = []wire.LimitValues{s.values(cost)}
	return res
}

// values describes the level to a caller that wants cost tokens next.
func (s *modelStore) values(cost int64) wire.LimitValues {
	retry := s.limit.Wait(&s.level, s.at, cost, s.outstanding)
	if retry == algorithm.Never {
		retry = second / 1000 // leases have to end first
	}
	return wire.LimitValues{
		Remaining:    max(0, s.limit.Left(&s.level, s.at.Timestamp)),
		RetryAfterUS: wire.CeilMicros(retry),
		ResetAfterUS: wire.CeilMicros(s.limit.UntilFresh(&s.level, s.at)),
	}
}

// checkBalance checks that no token was lost or created.
func (s *modelStore) checkBalance() {
	if s.charged != s.spent+s.returned+s.expired+s.outstanding {
		s.t.Fatalf("charged %d, spent %d, returned %d, expired %d, outstanding %d",
			s.charged, s.spent, s.returned, s.expired, s.outstanding)
	}
}

// meter measures how far the admitted takes exceed a token bucket over any period, or a window limit in any
// of the cluster's windows.
type meter struct {
	limit         wire.Limit
	at, used      int64 // used is in units of 1/per token
	excess, total int64
}

func (m *meter) admit(now, cost int64) {
	if now < m.at {
		panic("admissions out of order")
	}
	l := &m.limit
	if !isWindow(l) {
		m.used = max(0, m.used-l.Rate*(now-m.at))
	} else if now/l.PerNS != m.at/l.PerNS {
		m.used = 0
	}
	m.at = now
	m.used += cost * l.PerNS
	m.total += cost
	m.excess = max(m.excess, (m.used+l.PerNS-1)/l.PerNS-l.Burst)
}
