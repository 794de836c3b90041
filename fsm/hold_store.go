package fsm

import (
	"bytes"
	"cmp"
	"container/heap"
	"fmt"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/internal/fair"
	"github.com/rlstore/rlstore/internal/wire"
)

// settledWindow is how long a settled hold is remembered: 5 minutes of cluster time, in nanoseconds.
const settledWindow = 5 * 60 * 1_000_000_000

// A hold lasts until it is settled or expires. There are three kinds. A reservation has charged
// tokens that may be given back. A permit counts once against every concurrency limit of its
// bucket, and so does a reservation. For leases, see [Machine.makeLease].
//
//   - A hold is settled once, by an operation or when it expires. An expired reservation counts
//     as committed or as cancelled, as its creator chose. An expired permit counts as released.
//   - Permits are counted when a bucket is read, not stored in it. So none is lost if the
//     policy is edited.
//   - Expired permits never count. Expired reservations are settled by later entries, the
//     oldest first: 4 for each entry and 2 for each operation in it, or 4096 for a tick. An
//     operation on an expired hold settles it first. Settling late never refunds more than
//     settling on time would.
//   - A settled hold is remembered for [settledWindow], for retries of the operation that
//     settled it.
//   - A reset of the bucket removes its holds. They are not remembered.
//   - If the policy is off, or would deny the hold but is in shadow mode, the hold is uncharged: it costs
//     nothing and does not count as a permit.
//   - A bucket with holds is not deleted, so that it keeps its newest limits.
//
// A hold is never changed, only replaced, because a capture shares it.
type hold struct {
	id             wire.HoldID
	kind           wire.Kind  // of the operation that made it: Reserve, Acquire, or Lease
	cancelOnExpiry bool       // a reservation that is cancelled when it expires
	set            *limitSet  // the limits that it was charged to
	key            string     // of the bucket
	keyHash        uint64     // api.Hash of the key that the caller asked for, which may have no bucket
	cost           int64      // charged to each limit, except concurrency limits
	costs          wire.Costs // per-limit costs, which override cost
	uncharged      bool       // the policy was not enforced
	createdAt      uint64     // stamp
	expires        uint64     // the first stamp at which it is expired
	caller         uint64     // who made it
}

func (h *hold) price() price { return price{h.cost, h.costs} }

// fingerprint returns the fingerprint of the operation that created h.
func (h *hold) fingerprint() uint64 {
	return fingerprint(h.kind, h.set, h.keyHash, h.price())
}

// bucketHash returns the hash of the bucket; see limitSet.bucketHash.
func (h *hold) bucketHash() uint64 { return h.set.hashOf(h.key) }

// compareExpiry orders holds by expiry, and then by id.
func compareExpiry(a, b *holdNode) int {
	return cmp.Or(cmp.Compare(a.expires, b.expires), bytes.Compare(a.id[:], b.id[:]))
}

// holdNode is the position of a live hold in [holdStore].
type holdNode struct {
	*hold
	heapIndex    int // index into holdStore.byExpiry
	bucket       *bucketHolds
	older, newer *holdNode // in the list of bucketHolds.others
}

// bucketName identifies a bucket.
type bucketName struct{ keyspace, key string }

// bucketHolds lists the live holds of one bucket, and expired ones that are not settled yet.
// permits and leases are sorted by expiry.
type bucketHolds struct {
	name         bucketName
	permits      []*holdNode // excluding uncharged ones
	leases       []*holdNode // excluding uncharged ones
	leasedTokens int64       // sum of the costs of leases
	others       *holdNode   // head of a linked list, newest first
}

// sortedList returns the sorted list that n belongs in, or nil if it belongs in b.others.
func (b *bucketHolds) sortedList(n *holdNode) *[]*holdNode {
	switch {
	case n.uncharged:
	case n.kind == wire.Acquire, n.kind == wire.Reserve && n.set.concurrency:
		return &b.permits
	case n.kind == wire.Lease:
		return &b.leases
	}
	return nil
}

func (b *bucketHolds) add(n *holdNode) {
	if list := b.sortedList(n); list != nil {
		i, _ := slices.BinarySearchFunc(*list, n, compareExpiry)
		*list = slices.Insert(*list, i, n)
		return
	}
	n.older, n.newer = b.others, nil
	if n.older != nil {
		n.older.newer = n
	}
	b.others = n
}

func (b *bucketHolds) remove(n *holdNode) {
	switch list := b.sortedList(n); {
	case list == nil:
		if n.older != nil {
			n.older.newer = n.newer
		}
		if n.newer != nil {
			n.newer.older = n.older
		} else {
			b.others = n.older
		}
	case (*list)[0] == n: // fast path: holds usually expire in order
		(*list)[0] = nil
		*list = (*list)[1:]
	default:
		i, _ := slices.BinarySearchFunc(*list, n, compareExpiry)
		*list = slices.Delete(*list, i, i+1)
	}
}

// holdStore indexes the holds of a shard. Every live hold is in byID, byBucket and byExpiry.
type holdStore struct {
	byID     map[wire.HoldID]*holdNode
	byBucket map[bucketName]*bucketHolds
	byExpiry expiryHeap
	settled  settledHolds

	leaseCount   map[uint64]int // number of leases by the hash of their bucket, excluding uncharged ones
	allLeases    int            // number of leases, including uncharged ones
	leasedTokens uint64         // of all leases that were charged

	estimates map[estimateKey]int64 // sums of open reservations, for limits with a warning

	quota *fair.Share
}

func newHolds(quota *fair.Share) holdStore {
	return holdStore{
		quota: quota, estimates: map[estimateKey]int64{},
		byID: map[wire.HoldID]*holdNode{}, byBucket: map[bucketName]*bucketHolds{}, leaseCount: map[uint64]int{},
		settled: settledHolds{byID: map[wire.HoldID]uint64{}, quota: quota},
	}
}

// has reports whether a bucket has holds.
func (hs *holdStore) has(keyspace, key string) bool {
	return len(hs.byBucket) > 0 && hs.byBucket[bucketName{keyspace, key}] != nil
}

// permits returns the permits of a bucket that are not expired, sorted by expiry.
func (hs *holdStore) permits(keyspace, key string, now uint64) []*holdNode {
	b := hs.byBucket[bucketName{keyspace, key}]
	if b == nil {
		return nil
	}
	return b.permits[countExpired(b.permits, now):]
}

// countExpired returns how many holds have expired. They must be sorted by expiry.
func countExpired(holds []*holdNode, now uint64) int {
	n, _ := slices.BinarySearchFunc(holds, now, func(n *holdNode, now uint64) int {
		if n.expires <= now {
			return -1
		}
		return 1
	})
	return n
}

// add adds a hold, and a reference to its set.
func (hs *holdStore) add(h *hold) {
	h.set.refs++
	hs.countEstimates(h, 1)
	hs.quota.Add(h.caller, holdBytes+len(h.key)+len(h.costs))
	b := hs.byBucket[bucketName{h.set.keyspace, h.key}]
	if b == nil {
		b = &bucketHolds{name: bucketName{strings.Clone(h.set.keyspace), h.key}}
		hs.byBucket[b.name] = b
	}
	n := &holdNode{hold: h, bucket: b}
	hs.byID[h.id] = n
	heap.Push(&hs.byExpiry, n)
	if h.kind == wire.Lease {
		hs.countLease(n, 1)
	}
	b.add(n)
}

// remove undoes add.
func (hs *holdStore) remove(n *holdNode, sets *internedSets) {
	delete(hs.byID, n.id)
	hs.countEstimates(n.hold, -1)
	hs.quota.Add(n.caller, -holdBytes-len(n.key)-len(n.costs))
	heap.Remove(&hs.byExpiry, n.heapIndex)
	if n.kind == wire.Lease {
		hs.countLease(n, -1)
	}
	n.bucket.remove(n)
	if len(n.bucket.permits) == 0 && len(n.bucket.leases) == 0 && n.bucket.others == nil {
		delete(hs.byBucket, n.bucket.name)
	}
	sets.unref(n.set)
}

// countLease updates the lease counters when n is added (delta 1) or removed (delta -1).
func (hs *holdStore) countLease(n *holdNode, delta int) {
	hs.allLeases += delta
	if n.uncharged {
		return
	}
	cost, hash := int64(delta)*n.cost, n.bucketHash()
	hs.leasedTokens += uint64(cost)
	n.bucket.leasedTokens += cost
	hs.leaseCount[hash] += delta
	if hs.leaseCount[hash] == 0 {
		delete(hs.leaseCount, hash)
	}
}

// renew changes the expiry of a permit or a reservation.
func (hs *holdStore) renew(n *holdNode, expires uint64) {
	h := *n.hold
	h.expires = expires
	n.bucket.remove(n)
	n.hold = &h
	n.bucket.add(n)
	heap.Fix(&hs.byExpiry, n.heapIndex)
}

// drop removes all holds of a bucket.
func (hs *holdStore) drop(keyspace, key string, sets *internedSets) {
	b := hs.byBucket[bucketName{keyspace, key}]
	if b == nil {
		return
	}
	for _, n := range slices.Concat(b.permits, b.leases) {
		hs.remove(n, sets)
	}
	for b.others != nil {
		hs.remove(b.others, sets)
	}
}

// expiryHeap is a min-heap of holds, ordered by expiry.
type expiryHeap []*holdNode

func (h expiryHeap) Len() int           { return len(h) }
func (h expiryHeap) Less(i, j int) bool { return compareExpiry(h[i], h[j]) < 0 }
func (h expiryHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].heapIndex, h[j].heapIndex = i, j
}

// Push implements [heap.Interface].
func (h *expiryHeap) Push(x any) {
	n := x.(*holdNode)
	n.heapIndex = len(*h)
	*h = append(*h, n)
}

// Pop implements [heap.Interface].
func (h *expiryHeap) Pop() any {
	last := len(*h) - 1
	n := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return n
}

// settledHold records how a hold ended, so that a retry gets the same result.
type settledHold struct {
	id          wire.HoldID
	by          wire.Kind // a commit, cancel or release, even if it expired
	permit      bool
	expired     bool
	fingerprint uint64 // fingerprint of the operation that made it
	cost        int64  // price.id of the final cost: a negative hash for per-limit costs
	at          uint64 // stamp
	caller      uint64 // who made it

	committed, refunded, charged int64 // see wire.HoldOutcome
}

// settledHolds remembers recently settled holds.
type settledHolds struct {
	expiryQueue[settledHold]
	byID  map[wire.HoldID]uint64 // numbers in the queue
	quota *fair.Share
}

// find returns how a hold ended, or nil if that is not remembered.
func (q *settledHolds) find(id wire.HoldID, now uint64) *settledHold {
	if n, ok := q.byID[id]; ok && !expired(q.get(n).at, now, settledWindow) {
		return q.get(n)
	}
	return nil
}

// add returns the stored copy of h.
func (q *settledHolds) add(h settledHold) *settledHold {
	q.quota.Add(h.caller, settledBytes)
	n := q.push(h)
	q.byID[h.id] = n
	return q.get(n)
}

// expire forgets at most budget settled holds that are older than [settledWindow].
func (q *settledHolds) expire(now uint64, budget int) {
	for ; budget > 0 && q.len() > 0 && expired(q.oldest().at, now, settledWindow); budget-- {
		h := q.oldest()
		if q.byID[h.id] == q.head { // otherwise, the id was used again
			delete(q.byID, h.id)
		}
		q.quota.Add(h.caller, -settledBytes)
		q.pop()
	}
}

// String says how the hold ended.
func (h *settledHold) String() string {
	switch {
	case h.permit && h.expired:
		return "the permit has expired"
	case h.permit:
		return "the permit was released"
	case h.by == wire.CancelReservation && h.expired:
		return "the reservation has expired and was cancelled"
	case h.by == wire.CancelReservation:
		return "the reservation was cancelled"
	case h.cost < 0 && h.expired:
		return "the reservation has expired and was committed with its costs"
	case h.cost < 0:
		return "the reservation was committed with other costs"
	case h.expired:
		return fmt.Sprintf("the reservation has expired and was committed with its cost of %d", h.cost)
	}
	return fmt.Sprintf("the reservation was committed with a cost of %d", h.cost)
}
