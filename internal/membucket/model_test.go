package membucket

import (
	"math"
	"slices"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// modelStore is a model of the store with one key and one token bucket. Its level is exact: it
// counts tokens times per.
type modelStore struct {
	t           *testing.T
	set         wire.LimitSet
	rate, per   int64
	burst       int64
	at, level   int64 // syncs can make level negative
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

// modelLease is a lease as the store knows it, and the tokens really spent from it.
type modelLease struct {
	granted, expires int64
	settled          bool // nobody may spend from it any more
	admitted         int64
}

func newModelStore(t *testing.T, set wire.LimitSet) *modelStore {
	l := set.Limits[0]
	return &modelStore{
		t: t, set: set, rate: l.Rate, per: l.PerNS, burst: l.Burst, level: l.Burst * l.PerNS,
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
	s.level = min(s.level+s.rate*(now-s.at), (s.burst-s.outstanding)*s.per)
	s.at = now
}

// apply applies one operation and returns the answer.
func (s *modelStore) apply(now int64, op *wire.Op) *wire.Result {
	s.index++
	s.advance(now)
	res := &wire.Result{Commit: api.Commit{Index: s.index}}
	cost, have := op.Cost, s.level/s.per
	if s.level < 0 {
		have = 0
	}
	switch op.Kind {
	case wire.Take:
		res.Status = wire.StatusDenied
		if have >= cost {
			res.Status = wire.StatusAllowed
			s.level -= cost * s.per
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
			s.level -= granted * s.per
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
		s.level = min(s.level+(l.granted-op.Cost)*s.per, (s.burst-s.outstanding)*s.per)
		res.Status, res.Hold = wire.StatusSettled, &wire.HoldResult{Committed: op.Cost, Refunded: l.granted - op.Cost}
		return res
	case wire.Sync:
		res.Status = wire.StatusState
		s.synced += cost
		s.level -= cost * s.per
		cost = 1
	}
	s.checkBalance()
	res.Limits = []wire.LimitValues{{
		Remaining: max(0, s.level/s.per), ResetAfterUS: s.microsUntil(s.burst),
	}}
	if cost > 0 {
		res.Limits[0].RetryAfterUS = s.microsUntil(cost)
		if op.Kind != wire.Sync && cost > s.burst-s.outstanding {
			res.Limits[0].RetryAfterUS = uint64(second / 1000) // leases have to end first
		}
	}
	return res
}

// microsUntil returns the microseconds until there are that many tokens, ignoring leases.
func (s *modelStore) microsUntil(tokens int64) uint64 {
	ns := max(0, (tokens*s.per-s.level+s.rate-1)/s.rate)
	return uint64(ns+999) / 1000
}

// checkBalance checks that no token was lost or created.
func (s *modelStore) checkBalance() {
	if s.charged != s.spent+s.returned+s.expired+s.outstanding {
		s.t.Fatalf("charged %d, spent %d, returned %d, expired %d, outstanding %d",
			s.charged, s.spent, s.returned, s.expired, s.outstanding)
	}
}

// meter measures by how much the admitted takes exceed a token bucket, over any period.
type meter struct {
	rate, per, burst int64
	at, level        int64
	excess, total    int64
}

func (m *meter) admit(now, cost int64) {
	if now < m.at {
		panic("admissions out of order")
	}
	m.level = min(m.level+m.rate*(now-m.at), m.burst*m.per)
	m.at = now
	m.level -= cost * m.per
	m.total += cost
	m.excess = max(m.excess, (-m.level+m.per-1)/m.per)
}
