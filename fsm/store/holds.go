package store

import (
	"bytes"
	"slices"

	"github.com/rlstore/rlstore/fsm/bucket"
	"github.com/rlstore/rlstore/fsm/holds"
	"github.com/rlstore/rlstore/internal/wire"
)

// holdSums adds up the live holds.
type holdSums struct {
	leases       int    // including uncharged leases, but not lapsed ones
	leasedTokens uint64 // of all leases that were charged
	estimates    estimates
}

// Leases returns the number of live leases, and the tokens that they were charged.
func (st *Store) Leases() (n int, tokens uint64) { return st.holdSums.leases, st.holdSums.leasedTokens }

// HoldBytes returns how much of its caller's share a hold needs before it is recorded and paid.
func HoldBytes(key string, costs wire.Costs) int { return 448 + len(key) + len(costs) }

func quotaOf(h *bucket.Hold) int {
	size := HoldBytes(h.Key, h.Costs) + 16*len(h.Paid.Draws) + len(h.CallersKey)
	if u := h.Usage; u != nil {
		size += 64 + len(u.Key) + 8*len(u.Marks)
	}
	return size
}

// AddHold adds a hold, and a reference to its set.
func (st *Store) AddHold(h *bucket.Hold) {
	h.Keyspace, h.Role = h.Set.Keyspace, h.CountsAs()
	st.Holds.Add(h)
	st.countHold(h, 1)
	st.Sets.Ref(h.Set)
}

// RemoveHold undoes AddHold.
func (st *Store) RemoveHold(h *bucket.Hold) {
	st.Holds.Remove(h)
	st.countHold(h, -1)
	st.Sets.Unref(h.Set)
}

// ReplaceHold replaces a hold with a copy, after calling change for it.
func (st *Store) ReplaceHold(h *bucket.Hold, change func(*bucket.Hold)) {
	st.RemoveHold(h)
	changed := *h
	change(&changed)
	st.AddHold(&changed)
}

// EndLease removes a lease that was not reported, or lets it lapse.
func (st *Store) EndLease(h *bucket.Hold) {
	if h.Lapsed || !h.IsUnconfirmed() {
		st.RemoveHold(h)
		return
	}
	st.ReplaceHold(h, func(h *bucket.Hold) {
		h.Lapsed, h.Uncharged = true, true
		h.Expires = min(h.Expires, st.Timestamp) + uint64(wire.LateReports)
	})
}

// countHold updates the sums when h is added (delta 1) or removed (delta -1).
func (st *Store) countHold(h *bucket.Hold, delta int) {
	sums := &st.holdSums
	st.config.CallerMemory.Add(h.Caller, delta*quotaOf(h))
	sums.estimates.count(h, int64(delta))
	if h.Kind == wire.Lease && !h.Lapsed {
		sums.leases += delta
	}
	if h.Role == holds.Lease {
		sums.leasedTokens += uint64(int64(delta) * h.Cost)
	}
}

// SortedByID sorts holds in place, so that all replicas visit them in the same order.
func SortedByID(all []*bucket.Hold) []*bucket.Hold {
	slices.SortFunc(all, func(a, b *bucket.Hold) int { return bytes.Compare(a.ID[:], b.ID[:]) })
	return all
}

// AttachPermits gives b its live permits, if it has a concurrency limit.
func (st *Store) AttachPermits(b *bucket.Bucket) {
	if b.Set.NeedsPermit {
		st.attachPermits(b)
	}
}

func (st *Store) attachPermits(b *bucket.Bucket) {
	b.SetPermits(st.Holds.Permits(b.Set.NameOf(b.Key), b.At.Timestamp))
}

// AttachLeases gives b its live leases after they have changed, or after b was initialized, and makes room for them.
func (st *Store) AttachLeases(b *bucket.Bucket) {
	b.SetLeases(st.Holds.Leases(b.Set.NameOf(b.Key)))
	b.Clamp()
}
