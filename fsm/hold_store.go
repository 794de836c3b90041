package fsm

import (
	"bytes"
	"cmp"
	"container/heap"
	"container/list"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/internal/fair"
	"github.com/rlstore/rlstore/internal/wire"
)

// A hold lasts until it is settled or expires. There are three kinds. A reservation has charged
// tokens that may be given back. A permit counts once against every concurrency limit of its
// bucket, and so does a reservation. For leases, see lease.go.
//
//   - A hold is settled once, by an operation or when it expires. An expired reservation counts
//     as committed or as cancelled, as its creator chose. An expired permit counts as released.
//   - Permits are counted when a bucket is read, not stored in it. So none is lost if the
//     policy is edited.
//   - Expired permits never count. Expired reservations are settled by later entries, the
//     oldest first and a few at a time (sweep.go). An operation on an expired hold settles it first.
//     Settling late never refunds more than settling on time would.
//   - A settled hold is remembered for [settledWindow], for retries of the operation that
//     settled it.
//   - A reset of the bucket removes its holds, except as reset.go says. They are not remembered.
//   - If the policy is off, or would deny the hold but is in shadow mode, the hold is uncharged: it costs
//     nothing and does not count as a permit.
//   - A bucket with holds is not deleted, so that it keeps its newest limits.
//
// Captures share holds with the machine, so only heapIndex and element may change.
type hold struct {
	id             wire.HoldID
	kind           wire.Kind  // of the operation that made it: Reserve, Acquire, or Lease
	cancelOnExpiry bool       // a reservation that is cancelled when it expires
	edition                   // the limits that it was charged to
	key            string     // of the bucket
	keyHash        uint64     // api.Hash of the key that the caller asked for, which may have no bucket
	cost           int64      // charged to each limit, except concurrency limits
	costs          wire.Costs // per-limit costs, which override cost
	uncharged      bool       // it counts against no limit, for example because the policy was not enforced
	unpaid         limitMask  // limits of set that it can give nothing back to
	createdAt      uint64     // stamp
	expires        uint64     // the first stamp at which it is expired
	caller         uint64     // who made it
	usage          *holdUsage // nil unless the ledger has recorded it
	wasReset       bool       // it was charged, until a reset that kept the usage
	lapsed         bool       // it is a lease that has ended, and only waits for its report

	heapIndex int           // in holdStore.byExpiry
	element   *list.Element // in bucketHolds.others, if it is there
}

func (h *hold) bucketName() bucketName { return bucketName{h.set.keyspace, h.key} }

func (h *hold) price() price { return price{h.cost, h.costs} }

// fingerprint returns the fingerprint of the operation that created h.
func (h *hold) fingerprint() uint64 {
	return fingerprint(h.kind, h.set, h.keyHash, h.price())
}

// bucketHash returns the hash of the bucket; see limitSet.bucketHash.
func (h *hold) bucketHash() uint64 { return h.set.bucketHashOf(h.key) }

// compareExpiry orders holds by expiry, and then by id.
func compareExpiry(a, b *hold) int {
	return cmp.Or(cmp.Compare(a.expires, b.expires), bytes.Compare(a.id[:], b.id[:]))
}

// bucketName identifies a bucket.
type bucketName struct{ keyspace, key string }

// bucketHolds lists the live holds of one bucket, and expired ones that are not settled yet.
// permits and leases are sorted by expiry.
type bucketHolds struct {
	permits      []*hold   // excluding uncharged ones
	leases       []*hold   // excluding uncharged ones
	leasedTokens int64     // sum of the costs of leases
	others       list.List // of *hold
}

// sortedList returns the sorted list that h belongs in, or nil if it belongs in b.others.
func (b *bucketHolds) sortedList(h *hold) *[]*hold {
	switch {
	case h.uncharged:
	case h.kind == wire.Acquire, h.kind == wire.Reserve && h.set.needsPermit:
		return &b.permits
	case h.kind == wire.Lease:
		return &b.leases
	}
	return nil
}

func (b *bucketHolds) add(h *hold) {
	if sorted := b.sortedList(h); sorted != nil {
		i, _ := slices.BinarySearchFunc(*sorted, h, compareExpiry)
		*sorted = slices.Insert(*sorted, i, h)
	} else {
		h.element = b.others.PushBack(h)
	}
}

func (b *bucketHolds) remove(h *hold) {
	switch sorted := b.sortedList(h); {
	case sorted == nil:
		b.others.Remove(h.element)
	case (*sorted)[0] == h: // holds usually end in order, and this avoids moving the others
		(*sorted)[0] = nil
		*sorted = (*sorted)[1:]
	default:
		i, _ := slices.BinarySearchFunc(*sorted, h, compareExpiry)
		*sorted = slices.Delete(*sorted, i, i+1)
	}
}

// holdStore indexes the holds of a shard. Every live hold is in byID, byBucket and byExpiry.
type holdStore struct {
	byID     map[wire.HoldID]*hold
	byBucket map[bucketName]*bucketHolds
	byExpiry expiryHeap
	settled  settledHolds

	leaseCount   int    // number of leases, including uncharged ones
	leasedTokens uint64 // of all leases that were charged

	estimates map[estimateKey]int64 // sums of open reservations, for limits with a warning

	callerMemory *fair.Share
}

func newHoldStore(callerMemory *fair.Share) holdStore {
	return holdStore{
		callerMemory: callerMemory, estimates: map[estimateKey]int64{},
		byID: map[wire.HoldID]*hold{}, byBucket: map[bucketName]*bucketHolds{},
		settled: settledHolds{byID: map[wire.HoldID]uint64{}, callerMemory: callerMemory},
	}
}

// has reports whether a bucket has holds.
func (hs *holdStore) has(keyspace, key string) bool {
	return len(hs.byBucket) > 0 && hs.byBucket[bucketName{keyspace, key}] != nil
}

// permits returns the permits of a bucket that are not expired, sorted by expiry.
func (hs *holdStore) permits(keyspace, key string, now uint64) []*hold {
	b := hs.byBucket[bucketName{keyspace, key}]
	if b == nil {
		return nil
	}
	return b.permits[countExpired(b.permits, now):]
}

// countExpired returns how many holds have expired. They must be sorted by expiry.
func countExpired(holds []*hold, now uint64) int {
	n, _ := slices.BinarySearchFunc(holds, now, func(h *hold, now uint64) int {
		if h.expires <= now {
			return -1
		}
		return 1
	})
	return n
}

// add adds a hold, and a reference to its set.
func (hs *holdStore) add(h *hold) {
	b := hs.byBucket[h.bucketName()]
	if b == nil {
		b = new(bucketHolds)
		hs.byBucket[bucketName{strings.Clone(h.set.keyspace), h.key}] = b // the entry may outlive the set
	}
	b.add(h)
	hs.byID[h.id] = h
	heap.Push(&hs.byExpiry, h)
	hs.updateCounters(h, b, 1)
	h.set.refs++
}

// remove undoes add.
func (hs *holdStore) remove(h *hold, sets *internedSets) {
	b := hs.byBucket[h.bucketName()]
	b.remove(h)
	if len(b.permits)+len(b.leases)+b.others.Len() == 0 {
		delete(hs.byBucket, h.bucketName())
	}
	delete(hs.byID, h.id)
	heap.Remove(&hs.byExpiry, h.heapIndex)
	hs.updateCounters(h, b, -1)
	sets.unref(h.set)
}

// updateCounters updates the counters when h is added to b (delta 1) or removed from it (delta -1).
func (hs *holdStore) updateCounters(h *hold, b *bucketHolds, delta int) {
	hs.callerMemory.Add(h.caller, delta*(holdBytes+len(h.key)+len(h.costs)+h.usage.bytes()))
	hs.countEstimates(h, int64(delta))
	if h.kind != wire.Lease || h.lapsed {
		return
	}
	hs.leaseCount += delta
	if !h.uncharged {
		hs.leasedTokens += uint64(int64(delta) * h.cost)
		b.leasedTokens += int64(delta) * h.cost
	}
}

// replace replaces a hold with a copy, after calling change for it.
func (hs *holdStore) replace(h *hold, sets *internedSets, change func(*hold)) {
	hs.remove(h, sets)
	changed := *h
	change(&changed)
	hs.add(&changed)
}

// ofBucket returns all holds of a bucket, in an order that differs between replicas.
func (hs *holdStore) ofBucket(keyspace, key string) (all []*hold) {
	if b := hs.byBucket[bucketName{keyspace, key}]; b != nil {
		all = slices.Concat(b.permits, b.leases)
		for e := b.others.Front(); e != nil; e = e.Next() {
			all = append(all, e.Value.(*hold))
		}
	}
	return all
}

// expiryHeap is a min-heap of holds, ordered by expiry.
type expiryHeap []*hold

func (h expiryHeap) Len() int           { return len(h) }
func (h expiryHeap) Less(i, j int) bool { return compareExpiry(h[i], h[j]) < 0 }
func (h expiryHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].heapIndex, h[j].heapIndex = i, j
}

func (h *expiryHeap) Push(x any) {
	n := x.(*hold)
	n.heapIndex = len(*h)
	*h = append(*h, n)
}

func (h *expiryHeap) Pop() any {
	last := len(*h) - 1
	n := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return n
}
