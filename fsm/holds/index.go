// Package holds indexes a shard's reservations, permits and leases, and records how each one ended. Their effect on a
// bucket is defined in hold.go in package bucket.
//
// It follows the rules of package fsm: it is deterministic, and its constants and messages are part of the format.
package holds

import (
	"bytes"
	"cmp"
	"container/heap"
	"slices"

	"github.com/rlstore/rlstore/internal/wire"
)

// Entry is what an [Index] knows about a hold. The caller must not change it while it is in the index.
type Entry struct {
	ID wire.HoldID
	Bucket
	Role    Role
	Cost    int64
	Expires uint64 // the first timestamp at which it is expired

	hold       any    // the H that embeds it
	heapIndex  int    // in Index.byExpiry
	prev, next *Entry // in ofBucket.others, if it is there
}

// Hold is a pointer to a type that embeds [Entry].
type Hold interface {
	comparable
	entry() *Entry
}

func (e *Entry) entry() *Entry { return e }

// Bucket identifies a bucket.
type Bucket struct{ Keyspace, Key string }

// Role says how a hold counts against its bucket while it lives.
type Role uint8

// The values of [Role].
const (
	Passive Role = iota // it doesn't
	Permit              // once against each concurrency limit
	Lease               // with its cost against each burst
)

// Index holds the live holds of a shard, and expired ones that are not settled yet. The zero value is empty.
type Index[H Hold] struct {
	byID     map[wire.HoldID]H
	byBucket map[Bucket]*ofBucket[H]
	byExpiry expiryHeap
	leases   int // how many have the role Lease
}

// ofBucket lists the holds of one bucket.
type ofBucket[H Hold] struct {
	permits, leases []H    // sorted by expiry
	leasedTokens    int64  // the sum of the costs of leases
	others          *Entry // the first of a list
}

// compare orders holds by expiry, and then by id.
func (e *Entry) compare(other *Entry) int {
	if e.Expires != other.Expires {
		return cmp.Compare(e.Expires, other.Expires)
	}
	return bytes.Compare(e.ID[:], other.ID[:])
}

func compareTo[H Hold](h H, e *Entry) int { return h.entry().compare(e) }

// sortedList returns the list for a role, or nil for Passive.
func (b *ofBucket[H]) sortedList(r Role) *[]H {
	switch r {
	case Permit:
		return &b.permits
	case Lease:
		return &b.leases
	}
	return nil
}

func (b *ofBucket[H]) unlink(e *Entry) {
	if e.prev == nil {
		b.others = e.next
	} else {
		e.prev.next = e.next
	}
	if e.next != nil {
		e.next.prev = e.prev
	}
	e.prev, e.next = nil, nil
}

// Add adds a hold whose id is new.
func (x *Index[H]) Add(h H) {
	if x.byID == nil {
		x.byID, x.byBucket = map[wire.HoldID]H{}, map[Bucket]*ofBucket[H]{}
	}
	e := h.entry()
	b := x.byBucket[e.Bucket]
	if b == nil {
		b = new(ofBucket[H])
		x.byBucket[e.Bucket] = b
	}
	if sorted := b.sortedList(e.Role); sorted != nil {
		i, _ := slices.BinarySearchFunc(*sorted, e, compareTo)
		*sorted = slices.Insert(*sorted, i, h)
	} else {
		if e.prev, e.next = nil, b.others; e.next != nil {
			e.next.prev = e
		}
		b.others = e
	}
	if e.Role == Lease {
		b.leasedTokens += e.Cost
		x.leases++
	}
	x.byID[e.ID], e.hold = h, h
	heap.Push(&x.byExpiry, e)
}

// Remove undoes Add.
func (x *Index[H]) Remove(h H) {
	e := h.entry()
	b := x.byBucket[e.Bucket]
	switch sorted := b.sortedList(e.Role); {
	case sorted == nil:
		b.unlink(e)
	case (*sorted)[0] == h: // holds usually end in order, and this avoids moving the others
		clear((*sorted)[:1])
		*sorted = (*sorted)[1:]
	default:
		i, _ := slices.BinarySearchFunc(*sorted, e, compareTo)
		*sorted = slices.Delete(*sorted, i, i+1)
	}
	if e.Role == Lease {
		b.leasedTokens -= e.Cost
		x.leases--
	}
	if len(b.permits)+len(b.leases) == 0 && b.others == nil {
		delete(x.byBucket, e.Bucket)
	}
	delete(x.byID, e.ID)
	heap.Remove(&x.byExpiry, e.heapIndex)
}

// Len returns the number of holds.
func (x *Index[H]) Len() int { return len(x.byExpiry) }

// Get returns the hold with an id, or nil.
func (x *Index[H]) Get(id wire.HoldID) H { return x.byID[id] }

// FirstExpired returns the hold that has expired first, or nil if none has.
func (x *Index[H]) FirstExpired(now uint64) (h H) {
	if len(x.byExpiry) > 0 && x.byExpiry[0].Expires <= now {
		h = x.byExpiry[0].hold.(H)
	}
	return h
}

// All returns all holds, in an order that differs between replicas.
func (x *Index[H]) All() []H {
	all := make([]H, len(x.byExpiry))
	for i, e := range x.byExpiry {
		all[i] = e.hold.(H)
	}
	return all
}

// Has reports whether a bucket has holds.
func (x *Index[H]) Has(b Bucket) bool { return len(x.byBucket) > 0 && x.byBucket[b] != nil }

// Of returns all holds of a bucket, in an order that differs between replicas.
func (x *Index[H]) Of(bucket Bucket) (all []H) {
	if b := x.byBucket[bucket]; b != nil {
		all = slices.Concat(b.permits, b.leases)
		for e := b.others; e != nil; e = e.next {
			all = append(all, e.hold.(H))
		}
	}
	return all
}

// Any reports whether a bucket has a hold that matches.
func (x *Index[H]) Any(bucket Bucket, matches func(H) bool) bool {
	b := x.byBucket[bucket]
	if b == nil {
		return false
	}
	for e := b.others; e != nil; e = e.next {
		if matches(e.hold.(H)) {
			return true
		}
	}
	return slices.ContainsFunc(b.permits, matches) || slices.ContainsFunc(b.leases, matches)
}

// Permits returns the permits of a bucket that are not expired, sorted by expiry. The slice is valid until the index
// changes.
func (x *Index[H]) Permits(bucket Bucket, now uint64) []H {
	b := x.byBucket[bucket]
	if b == nil {
		return nil
	}
	return b.permits[CountExpired(b.permits, now):]
}

// Leases is like Permits, but includes expired leases, and also returns the sum of their costs.
func (x *Index[H]) Leases(bucket Bucket) (leases []H, tokens int64) {
	if x.leases > 0 {
		if b := x.byBucket[bucket]; b != nil {
			return b.leases, b.leasedTokens
		}
	}
	return nil, 0
}

// CountExpired returns how many holds have expired. They must be sorted by expiry.
func CountExpired[H Hold](holds []H, now uint64) int {
	n, _ := slices.BinarySearchFunc(holds, now, func(h H, now uint64) int {
		if h.entry().Expires <= now {
			return -1
		}
		return 1
	})
	return n
}

// expiryHeap is a min-heap of holds, ordered by expiry.
type expiryHeap []*Entry

func (h expiryHeap) Len() int           { return len(h) }
func (h expiryHeap) Less(i, j int) bool { return h[i].compare(h[j]) < 0 }
func (h expiryHeap) Swap(i, j int) {
	h[i], h[j] = h[j], h[i]
	h[i].heapIndex, h[j].heapIndex = i, j
}

func (h *expiryHeap) Push(x any) {
	e := x.(*Entry)
	e.heapIndex = len(*h)
	*h = append(*h, e)
}

func (h *expiryHeap) Pop() any {
	last := len(*h) - 1
	e := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return e
}
