package fsm

import (
	"bytes"
	"cmp"
	"container/heap"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fair"
)

// SettledWindow is how long a settled hold is remembered: 5 minutes of cluster time, in nanoseconds.
const SettledWindow = 5 * 60 * 1_000_000_000

// A hold lasts until it is settled or expires. There are three kinds. A reservation has charged
// tokens that may be given back. A permit takes one slot of every concurrency limit of its
// bucket, and so does a reservation. For leases, see lease_ops.go.
//
//   - A hold is settled once, by an operation or when it expires. An expired reservation counts
//     as committed or as cancelled, as its maker chose. An expired permit counts as released.
//   - Permits are counted when a bucket is read, not stored in it. So no slot gets lost if the
//     policy is edited.
//   - Expired permits never count. Expired reservations are settled by later entries, the
//     oldest first: 4 for each entry and 2 for each operation in it, or 4096 for a tick. An
//     operation on an expired hold settles it first. Late settlement never gives back more.
//   - A settled hold is remembered for [SettledWindow], for repetitions of the operation that
//     settled it.
//   - A reset of the bucket removes its holds. They are not remembered.
//   - If the policy is off, or would deny the hold but is in shadow mode, the hold is free: it
//     charges nothing and takes no slot.
//   - A bucket with holds is not deleted, so that it keeps its newest limits.
//
// A hold is never changed, only replaced, because a capture shares it.
type hold struct {
	id        api.HoldID
	kind      api.Kind  // of the operation that made it: Reserve, Acquire, or Lease
	cancel    bool      // a reservation that is cancelled when it expires
	set       *set      // the limits that it was charged to
	key       string    // of the bucket
	keyHash   uint64    // api.Hash of the key that the caller asked for, which may have no bucket
	cost      int64     // charged to each limit, except concurrency limits
	costs     api.Costs // instead of cost
	free      bool      // nothing was charged, because the policy was not enforced
	createdAt uint64    // stamp
	expires   uint64    // the first stamp at which it is expired
	caller    uint64    // who made it
}

func (h *hold) price() price { return price{h.cost, h.costs} }

// print is the fingerprint of the operation that made h.
func (h *hold) print() uint64 {
	op := api.Op{Kind: h.kind, Cost: h.cost, Costs: h.costs}
	if h.kind == api.Lease { // its cost may be less than it asked for
		op.Cost = 0
	}
	return fingerprint(&op, h.set, h.keyHash)
}

// bucketHash returns the hash of the bucket; see set.bucketHash.
func (h *hold) bucketHash() uint64 { return h.set.bucketHash(api.Hash(h.key)) }

// before reports whether h expires before o. If both expire at once, their ids decide.
func (h *hold) before(o *hold) bool { return h.compare(o.expires, &o.id) < 0 }

func (h *hold) compare(expires uint64, id *api.HoldID) int {
	return cmp.Or(cmp.Compare(h.expires, expires), bytes.Compare(h.id[:], id[:]))
}

// holdNode is the position of a live hold in [holds].
type holdNode struct {
	*hold
	due          int // index into holds.due
	of           *bucketHolds
	older, newer *holdNode // in the list of bucketHolds.others
}

// bucketName identifies a bucket.
type bucketName struct{ policy, key string }

// bucketHolds has the live holds of one bucket, and expired ones that are not settled yet.
// permits and leases are sorted by expiry.
type bucketHolds struct {
	name         bucketName
	permits      []*holdNode // without free ones
	leases       []*holdNode // without free ones
	leasedTokens int64       // sum of the costs of leases
	others       *holdNode   // the newest of a linked list
}

// ordered returns the sorted list for n, or nil if n belongs to the others.
func (b *bucketHolds) ordered(n *holdNode) *[]*holdNode {
	switch {
	case n.free:
	case n.kind == api.Acquire, n.kind == api.Reserve && n.set.concurrency:
		return &b.permits
	case n.kind == api.Lease:
		return &b.leases
	}
	return nil
}

// holds has the holds of a shard. Every live one is in byID, due and byBucket.
type holds struct {
	byID     map[api.HoldID]*holdNode
	byBucket map[bucketName]*bucketHolds
	due      dueHolds
	settled  settledHolds

	leaseCount   map[uint64]int // number of leases by the hash of their bucket, without free ones
	allLeases    int            // number of leases, with free ones
	leasedTokens total          // of all leases that are not free

	estimates map[estimateKey]int64 // sums of open reservations, for limits with a warning

	quota *fair.Share
}

func newHolds(quota *fair.Share) holds {
	return holds{
		quota: quota, estimates: map[estimateKey]int64{},
		byID: map[api.HoldID]*holdNode{}, byBucket: map[bucketName]*bucketHolds{}, leaseCount: map[uint64]int{},
		settled: settledHolds{byID: map[api.HoldID]uint64{}, quota: quota},
	}
}

// has reports whether a bucket has holds.
func (t *holds) has(policy, key string) bool {
	return len(t.byBucket) > 0 && t.byBucket[bucketName{policy, key}] != nil
}

// permits returns the permits of a bucket that are not expired, sorted by expiry.
func (t *holds) permits(policy, key string, now uint64) []*holdNode {
	b := t.byBucket[bucketName{policy, key}]
	if b == nil {
		return nil
	}
	return b.permits[expiredHolds(b.permits, now):]
}

// expiredHolds returns how many holds are expired. holds is sorted by expiry.
func expiredHolds(holds []*holdNode, now uint64) int {
	n, _ := slices.BinarySearchFunc(holds, now, func(n *holdNode, now uint64) int {
		if n.expires <= now {
			return -1
		}
		return 1
	})
	return n
}

// add adds a hold, and a reference to its set.
func (t *holds) add(h *hold) *holdNode {
	h.set.refs++
	t.countEstimates(h, 1)
	t.quota.Add(h.caller, holdBytes+len(h.key)+len(h.costs))
	b := t.byBucket[bucketName{h.set.keyspace, h.key}]
	if b == nil {
		b = &bucketHolds{name: bucketName{strings.Clone(h.set.keyspace), h.key}}
		t.byBucket[b.name] = b
	}
	n := &holdNode{hold: h, of: b}
	t.byID[h.id] = n
	heap.Push(&t.due, n)
	if h.kind == api.Lease {
		t.countLease(n, 1)
	}
	if l := b.ordered(n); l != nil {
		insert(l, n)
		return n
	}
	n.older = b.others
	if n.older != nil {
		n.older.newer = n
	}
	b.others = n
	return n
}

// remove removes a hold.
func (t *holds) remove(n *holdNode, sets *sets) {
	delete(t.byID, n.id)
	t.countEstimates(n.hold, -1)
	t.quota.Add(n.caller, -holdBytes-len(n.key)-len(n.costs))
	heap.Remove(&t.due, n.due)
	if n.kind == api.Lease {
		t.countLease(n, -1)
	}
	if l := n.of.ordered(n); l != nil {
		cut(l, n)
	} else {
		if n.older != nil {
			n.older.newer = n.newer
		}
		if n.newer != nil {
			n.newer.older = n.older
		} else {
			n.of.others = n.older
		}
	}
	if len(n.of.permits) == 0 && len(n.of.leases) == 0 && n.of.others == nil {
		delete(t.byBucket, n.of.name)
	}
	sets.unref(n.set)
}

// countLease adds by, which is 1 or -1, to the number of leases.
func (t *holds) countLease(n *holdNode, by int) {
	t.allLeases += by
	if n.free {
		return
	}
	cost, hash := int64(by)*n.cost, n.bucketHash()
	t.leasedTokens.add(cost)
	n.of.leasedTokens += cost
	t.leaseCount[hash] += by
	if t.leaseCount[hash] == 0 {
		delete(t.leaseCount, hash)
	}
}

// renew changes the expiry of a permit or a reservation.
func (t *holds) renew(n *holdNode, expires uint64) {
	h := *n.hold
	h.expires = expires
	l := n.of.ordered(n)
	if l != nil {
		cut(l, n)
	}
	n.hold = &h
	if l != nil {
		insert(l, n)
	}
	heap.Fix(&t.due, n.due)
}

// drop removes all holds of a bucket.
func (t *holds) drop(policy, key string, sets *sets) {
	b := t.byBucket[bucketName{policy, key}]
	if b == nil {
		return
	}
	for len(b.permits) > 0 {
		t.remove(b.permits[len(b.permits)-1], sets)
	}
	for len(b.leases) > 0 {
		t.remove(b.leases[len(b.leases)-1], sets)
	}
	for b.others != nil {
		t.remove(b.others, sets)
	}
}

// find returns the position of n in a list that is sorted by expiry.
func find(l []*holdNode, n *holdNode) int {
	i, _ := slices.BinarySearchFunc(l, n.hold, func(m *holdNode, h *hold) int { return m.compare(h.expires, &h.id) })
	return i
}

func insert(l *[]*holdNode, n *holdNode) { *l = slices.Insert(*l, find(*l, n), n) }

func cut(l *[]*holdNode, n *holdNode) {
	i := find(*l, n)
	if i == 0 { // faster, and usual for holds that expire
		(*l)[0] = nil
		*l = (*l)[1:]
		return
	}
	*l = slices.Delete(*l, i, i+1)
}

// dueHolds is a heap of holds. The next to expire is at 0.
type dueHolds []*holdNode

func (d dueHolds) Len() int           { return len(d) }
func (d dueHolds) Less(i, j int) bool { return d[i].before(d[j].hold) }
func (d dueHolds) Swap(i, j int) {
	d[i], d[j] = d[j], d[i]
	d[i].due, d[j].due = i, j
}

// Push implements [heap.Interface].
func (d *dueHolds) Push(x any) {
	n := x.(*holdNode)
	n.due = len(*d)
	*d = append(*d, n)
}

// Pop implements [heap.Interface].
func (d *dueHolds) Pop() any {
	last := len(*d) - 1
	n := (*d)[last]
	(*d)[last] = nil
	*d = (*d)[:last]
	return n
}
