package ledger

import (
	"encoding/binary"
	"math"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/internal/wire/codec"
)

// Wallets, logs of refunds and queues vary in size, so they are Go objects rather than records. A key has at most one of each.

// objectHeader is what an [objectStore] needs to know about an object.
type objectHeader struct {
	key   Key
	epoch uint64 // see objectStore.epoch
	bytes int    // as last counted
}

func (f *objectHeader) head() *objectHeader { return f }

// storedObject is a pointer to an object in an [objectStore].
type storedObject[T any] interface {
	*T
	head() *objectHeader
	clone() *T
	isEmpty() bool
	purpose() purpose
	size() int               // the memory that it counts for
	isBehind(now int64) bool // advance would change something
	advance(now int64)       // forgets what is over at a time of day
	items(yield func([]byte) bool)
}

// objectStore holds the objects of one kind that are not empty.
type objectStore[T any, P storedObject[T]] struct {
	// Their order depends only on the log, and snapshots keep it. So all replicas sweep alike.
	stripes [table.Stripes][]P
	places  map[Key]int // in its stripe

	sweptStripe, sweptPlace int

	// epoch counts the captures. A capture may share an object of an earlier epoch, so that is copied before it changes.
	epoch uint64
}

// get returns a key's object for reading, or nil.
func (c *objectStore[T, P]) get(k Key) P {
	if i, ok := c.places[k]; ok {
		return c.stripes[table.StripeOf(k.Hash)][i]
	}
	return nil
}

// open returns a key's object as of a time of day, for changes until close. found may be the result of an earlier get.
func (c *objectStore[T, P]) open(l *Ledger, k Key, found P, now int64) P {
	p := found
	if p == nil || p.head().epoch != c.epoch || p.isEmpty() {
		p = c.get(k)
	}
	switch {
	case p == nil:
		k.Name = strings.Clone(k.Name)
		p = new(T)
		*p.head() = objectHeader{key: k, epoch: c.epoch}
		c.add(l, p)
	case p.head().epoch != c.epoch:
		p = p.clone()
		p.head().epoch = c.epoch
		c.stripes[table.StripeOf(k.Hash)][c.places[k]] = p
	}
	p.advance(now)
	return p
}

// close counts the memory of a changed object, or deletes it if it is empty.
func (c *objectStore[T, P]) close(l *Ledger, p P) {
	if p.isEmpty() {
		c.remove(l, p)
	} else if f, bytes := p.head(), p.size(); bytes != f.bytes {
		l.count(f.key.Account, p.purpose(), bytes-f.bytes)
		f.bytes = bytes
	}
}

func (c *objectStore[T, P]) add(l *Ledger, p P) {
	f := p.head()
	stripe := &c.stripes[table.StripeOf(f.key.Hash)]
	if c.places == nil {
		c.places = map[Key]int{}
	}
	c.places[f.key], *stripe = len(*stripe), append(*stripe, p)
	l.count(f.key.Account, p.purpose(), f.bytes)
}

// remove gives p's place to the last object of its stripe.
func (c *objectStore[T, P]) remove(l *Ledger, p P) {
	f := p.head()
	stripe := &c.stripes[table.StripeOf(f.key.Hash)]
	i, last := c.places[f.key], len(*stripe)-1
	(*stripe)[i], c.places[(*stripe)[last].head().key] = (*stripe)[last], i
	*stripe = slices.Delete(*stripe, last, last+1)
	delete(c.places, f.key)
	l.count(f.key.Account, p.purpose(), -f.bytes)
}

// removeIf removes the objects for which drop returns true.
func (c *objectStore[T, P]) removeIf(l *Ledger, drop func(P) bool) {
	for i := range c.stripes {
		for _, p := range slices.Backward(c.stripes[i]) {
			if drop(p) {
				c.remove(l, p)
			}
		}
	}
}

func (c *objectStore[T, P]) purge(l *Ledger, policy string) {
	c.removeIf(l, func(p P) bool { return p.head().key.Policy == policy })
}

// sweep brings about budget objects up to date. That only frees memory.
func (c *objectStore[T, P]) sweep(l *Ledger, now int64, budget int) {
	for budget = min(budget, len(c.places)+table.Stripes); budget > 0 && len(c.places) > 0; budget-- {
		stripe := c.stripes[c.sweptStripe]
		if c.sweptPlace >= len(stripe) {
			c.sweptStripe, c.sweptPlace = (c.sweptStripe+1)%table.Stripes, 0
		} else if p := stripe[c.sweptPlace]; p.isBehind(now) {
			c.close(l, c.open(l, p.head().key, p, now))
		} else {
			c.sweptPlace++
		}
	}
}

// divide moves the objects of some keys from c, which is part of one ledger, to an empty object store of another.
func (c *objectStore[T, P]) divide(from, to *Ledger, empty *objectStore[T, P], moves func(a Account, key string) bool) {
	empty.epoch = c.epoch
	c.removeIf(from, func(p P) bool {
		k := p.head().key
		moved := moves(k.Account, k.Name)
		if moved {
			empty.add(to, p)
		}
		return moved
	})
}

// eachItem calls visit for the items of all objects, until it fails.
func (c *objectStore[T, P]) eachItem(visit func(k Key, item []byte) error) error {
	for stripe := range c.stripes {
		for _, p := range c.stripes[stripe] {
			for item := range p.items {
				if err := visit(p.head().key, item); err != nil {
					return err
				}
			}
		}
	}
	return nil
}

// objectStoreCapture is the part of a [Capture] for an object store.
type objectStoreCapture[T any, P storedObject[T]] struct {
	all                     []P
	sweptStripe, sweptPlace int
}

func (c *objectStore[T, P]) capture() objectStoreCapture[T, P] {
	c.epoch++
	return objectStoreCapture[T, P]{slices.Concat(c.stripes[:]...), c.sweptStripe, c.sweptPlace}
}

// isUnused reports whether a snapshot can leave the object store out.
func (c *objectStoreCapture[T, P]) isUnused() bool {
	return len(c.all) == 0 && c.sweptStripe == 0 && c.sweptPlace == 0
}

func (c *objectStoreCapture[T, P]) write(cursorItem byte, write func(item []byte)) {
	write(binary.AppendUvarint([]byte{cursorItem, byte(c.sweptStripe)}, uint64(c.sweptPlace)))
	for _, p := range c.all {
		for item := range p.items {
			write(item)
		}
	}
}

// readCursor reads the item that [objectStoreCapture.write] begins with, after its type.
func (c *objectStore[T, P]) readCursor(r *codec.Reader, ignore bool) {
	stripe, place := r.Byte(), r.Number(0, math.MaxInt32)
	if !ignore {
		c.sweptStripe, c.sweptPlace = int(stripe), int(place)
	}
}
