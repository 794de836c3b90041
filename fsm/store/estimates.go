package store

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// estimates adds up the open reservations of limits with a warning.
type estimates map[estimateKey]estimate

// estimateKey names a limit of a bucket or of a pool.
type estimateKey struct {
	keyspace, key, limit string
	window               int64 // 1 more than the start of the fixed window that was charged, or 0 for any
}

type estimate struct {
	tokens  int64
	charges []charge // those tokens that a sliding or first-use window was charged, oldest first
}

// charge is what the reservations with one timestamp were charged.
type charge struct {
	at     uint64 // after a restore it may wrap below 0, so only compare differences
	tokens int64
}

func estimateKeyOf(s *bucket.Set, key string, limit int) estimateKey {
	if limit >= s.KeyLimits {
		key = bucket.PoolKey
	}
	return estimateKey{s.Keyspace, key, s.Names[limit], 0}
}

// Estimated returns how much of what limit i of b has used belongs to open reservations. The limit must have a warning.
func (st *Store) Estimated(b *bucket.Bucket, i int) int64 {
	all := st.holdSums.estimates
	if len(all) == 0 {
		return 0
	}
	l := &b.Set.Limits[i]
	key := estimateKeyOf(b.Set, b.Key, i)
	e := all[key]
	if l.Algorithm.Traits().Calendar {
		key.window = l.Calendar().Start(b.At.Wall) + 1
		return e.tokens + all[key].tokens
	}
	if !formats.EstimatesInWindows.In(st.Format) {
		return e.tokens
	}
	tokens := e.tokens
	for _, c := range e.charges {
		if !l.HasOutlived(&b.Levels[i], b.At, c.at) {
			break
		}
		tokens -= c.tokens
	}
	return tokens
}

// count adds a reservation (sign 1) or subtracts it (sign -1).
func (all estimates) count(h *bucket.Hold, sign int64) {
	if h.Kind != wire.Reserve || h.Uncharged {
		return
	}
	for _, w := range h.Set.Warnings {
		l := &h.Set.Limits[w.Limit]
		traits := l.Algorithm.Traits()
		key := estimateKeyOf(h.Set, h.Key, w.Limit)
		if traits.Calendar && h.CountsByWindow() {
			key.window = l.Calendar().Start(h.Wall) + 1
		}
		tokens := sign * h.Price().ForLimit(h.Set, w.Limit)
		e := all[key]
		e.tokens += tokens
		if traits.Window && !traits.Calendar {
			e.addCharge(h.CreatedAt, tokens)
		}
		all[key] = e
		if e.tokens == 0 {
			delete(all, key)
		}
	}
}

func (e *estimate) addCharge(at uint64, tokens int64) {
	byTime := func(c charge, at uint64) int { return cmp.Compare(int64(c.at-at), 0) }
	i, found := slices.BinarySearchFunc(e.charges, at, byTime)
	if !found {
		e.charges = slices.Insert(e.charges, i, charge{at: at})
	}
	e.charges[i].tokens += tokens
	if e.charges[i].tokens == 0 {
		e.charges = slices.Delete(e.charges, i, i+1)
	}
}
