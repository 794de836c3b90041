package membucket

import (
	"hash/maphash"
	"sync/atomic"
)

// index finds entries by policy and key. It is a hash table whose chains are linked by entry.next. Readers
// need no lock; writers hold Table.mu. With a sync.Map, a take from a lease would need a third more instructions.
type index struct {
	chains [8192]atomic.Pointer[entry]
	count  atomic.Int64
}

var hashSeed = maphash.MakeSeed()

func (x *index) chain(key string) *atomic.Pointer[entry] {
	return &x.chains[maphash.String(hashSeed, key)%uint64(len(x.chains))]
}

// get returns the entry of a key, or nil.
func (x *index) get(policy, key string) *entry {
	if x.count.Load() == 0 { // as with strict policies
		return nil
	}
	for e := x.chain(key).Load(); e != nil; e = e.next.Load() {
		if e.key == key && e.policy == policy {
			return e
		}
	}
	return nil
}

func (x *index) add(e *entry) {
	chain := x.chain(e.key)
	e.next.Store(chain.Load())
	chain.Store(e)
	x.count.Add(1)
}

func (x *index) remove(e *entry) {
	link := x.chain(e.key)
	for link.Load() != e {
		link = &link.Load().next
	}
	link.Store(e.next.Load())
	x.count.Add(-1)
}

// each calls f for every entry. f may remove it.
func (x *index) each(f func(*entry)) {
	for i := range x.chains {
		for e := x.chains[i].Load(); e != nil; e = e.next.Load() {
			f(e)
		}
	}
}
