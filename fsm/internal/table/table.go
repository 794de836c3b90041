// Package table stores the buckets of a shard in memory that the garbage collector does not scan. It is a
// hash table of [Record] values with cheap snapshots; see [Table.Capture]. It is not safe for concurrent use.
//
// A hash has 40 bits: 8 for one of 256 stripes, and 32 for a tag in the stripe's index. The index maps the
// tag to the record in the stripe's pages. A record never crosses a page, and only compaction moves it.
//
// A bucket with one limit usually takes 31 bytes plus its key, and another 10 to
// 20 bytes in the index. Dead records take up at most a quarter of a stripe or one page, whichever is more.
package table

import (
	"slices"

	"github.com/rlstore/rlstore/fsm/internal/hashindex"
)

// HashBits is the size of a hash.
const HashBits = 40

const (
	stripes = 1 << (HashBits - 32)

	// A page is copied on its first write after a capture. A log entry may change thousands of
	// pages, so they are as small as the largest record allows.
	pageShift = 12
	pageSize  = 1<<pageShift - 16
)

// IndexBytes is the average index space per record. It is part of the format.
const IndexBytes = 16

// Table is a set of records. The zero value is empty.
type Table struct {
	stripes [stripes]stripe
	records int
	bytes   int // of all records, including dead ones

	epoch        uint64 // captures so far
	openCaptures int
	frozen       uint64 // pages of earlier epochs must not change, because a capture may read them
	borrowed     uint64 // the lowest value of frozen, for the captures of the table that this one was divided from

	division *division // nil without a plan; see divide.go

	swept, sorted []hashindex.Entry // buffers
}

type stripe struct {
	index hashindex.Index // its values are addresses: page << pageShift | offset
	pages []*page
	bytes int // of all records, including dead ones
	dead  int // bytes of dead records
}

// page is 4 KiB, including its two counters.
type page struct {
	epoch uint64 // Table.epoch when it was made
	used  uint64 // bytes of buf
	buf   [pageSize]byte
}

// Place says where a record is, or would be. Once any record is deleted, only Hash is still valid.
type Place struct {
	Hash  uint64
	Found bool
	part  Fate
	addr  uint32
}

func (t *Table) stripeOf(hash uint64) *stripe { return &t.stripes[StripeOf(hash)] }
func tagOf(hash uint64) uint32                { return uint32(hash) }

func (s *stripe) record(addr uint32) Record {
	return s.pages[addr>>pageShift].buf[addr&(1<<pageShift-1):]
}

// Len returns the number of records.
func (t *Table) Len() int { return t.records }

// Bytes returns the size of the records, including deleted ones that still take up space.
func (t *Table) Bytes() int { return t.bytes }

// Find looks for a record that has this hash and key, and matches.
func (t *Table) Find(hash uint64, key string, matches func(Record) bool) Place {
	for part := range t.parts() {
		s := t.part(part, StripeOf(hash))
		e := s.index.Find(tagOf(hash), func(addr uint32) bool {
			r := s.record(addr)
			return r.Key() == key && matches(r)
		})
		if e != 0 {
			return Place{hash, true, part, e.Value()}
		}
	}
	return Place{Hash: hash}
}

// Get returns a record that was found, for reading.
func (t *Table) Get(at Place) Record { return t.part(at.part, StripeOf(at.Hash)).record(at.addr) }

// Edit returns a record that was found, so that the caller can change its timestamp and its words. Only
// [Table.ChangeSet] may change its set id.
func (t *Table) Edit(at Place) Record {
	s := t.part(at.part, StripeOf(at.Hash))
	t.unshare(s, int(at.addr>>pageShift))
	return s.record(at.addr)
}

// Insert adds a record, and returns it so that the caller can fill in its header and its words.
func (t *Table) Insert(hash uint64, key string, words int) Record {
	s := t.stripeOf(hash)
	if t.division != nil {
		s = t.part(Undecided, StripeOf(hash))
	}
	return t.add(s, tagOf(hash), RecordSize(len(key), words), (*hashindex.Index).Add).withKey(key, words)
}

// Stage is like Insert for the records of a snapshot, which come in the order of their hashes. Insert would need
// quadratic time for those. Find, Sweep and Divide miss the record until [Table.Flush].
func (t *Table) Stage(hash uint64, key string, words int) Record {
	r := t.add(t.stripeOf(hash), tagOf(hash), RecordSize(len(key), words), (*hashindex.Index).Stage)
	return r.withKey(key, words)
}

// Flush adds the staged records to the index.
func (t *Table) Flush() {
	for i := range t.stripes {
		t.stripes[i].index.Flush()
	}
}

// add returns the memory for a new record.
func (t *Table) add(s *stripe, tag uint32, size int, index func(x *hashindex.Index, tag, addr uint32)) Record {
	r, addr := t.allocate(s, size)
	index(&s.index, tag, addr)
	s.bytes += len(r)
	t.bytes += len(r)
	t.records++
	return r
}

// Delete removes a record that was found.
func (t *Table) Delete(at Place) {
	s := t.part(at.part, StripeOf(at.Hash))
	s.index.Remove(tagOf(at.Hash), at.addr)
	t.markDead(at.part, s, at.addr)
	t.compact(s)
}

// markDead removes a record that has left the index of a part, without moving any other.
func (t *Table) markDead(part Fate, s *stripe, addr uint32) {
	t.unshare(s, int(addr>>pageShift))
	r := s.record(addr)
	t.tally(part, r, -1)
	r[offDead] |= deadFlag
	s.dead += r.size()
	t.records--
}

// allocate reserves size bytes in the last page of a stripe, or in a new page if they don't fit.
func (t *Table) allocate(s *stripe, size int) (r Record, addr uint32) {
	last := len(s.pages) - 1
	if last < 0 || s.pages[last].used+uint64(size) > pageSize {
		s.pages = append(s.pages, &page{epoch: t.epoch})
		last++
	}
	t.unshare(s, last)
	p := s.pages[last]
	start := p.used
	p.used += uint64(size)
	return p.buf[start:p.used], uint32(last)<<pageShift | uint32(start)
}

// compact rewrites a stripe once its dead records exceed both one page and a quarter of its size.
func (t *Table) compact(s *stripe) {
	if s.dead <= pageSize || s.dead*4 <= s.bytes {
		return
	}
	old := *s
	s.pages = make([]*page, 0, len(old.pages))
	s.index.UpdateAll(func(from uint32) uint32 {
		r := old.record(from)
		moved, to := t.allocate(s, r.size())
		copy(moved, r)
		return to
	})
	t.bytes -= s.dead
	s.bytes -= s.dead
	s.dead = 0
}

// MaxPrefetch is how many records can be prefetched at once.
const MaxPrefetch = 32

// Prefetch brings the records with these hashes into the CPU's cache. Ignore its result.
//
// A lookup spends most of its time waiting for memory: first for the index, then for the record. In
// these short loops, the CPU waits for many of them at the same time. Go has no prefetch
// instruction, so the loops add up what they read, and noinline keeps the compiler from dropping the sum. Without
// this, batches reach 0.7 to 0.9 of their speed.
//
//go:noinline
func (t *Table) Prefetch(hashes []uint64) (sum uint64) {
	for _, hash := range hashes {
		sum += uint64(t.stripeOf(hash).index.Prefetch(tagOf(hash)))
	}
	var entries [MaxPrefetch]hashindex.Entry
	for i, hash := range hashes {
		entries[i] = t.stripeOf(hash).index.Find(tagOf(hash), func(uint32) bool { return true })
	}
	for i, hash := range hashes {
		if entries[i] != 0 {
			r := t.stripeOf(hash).record(entries[i].Value())
			sum += uint64(r[0] + r[min(len(r), 64)-1]) // a record often spans two cache lines
		}
	}
	return sum
}

// Sweep visits about budget records, from the hash cursor on, and deletes those for which drop returns true.
// It returns the cursor for the next call. With n records, it covers at most budget/n of all hashes.
//
// Which records it visits depends only on their hashes, not on the layout in memory. Their order may vary.
func (t *Table) Sweep(cursor uint64, budget int, drop func(Record) bool) uint64 {
	if t.records == 0 {
		return cursor
	}
	window := uint64(1) << HashBits
	if budget < t.records {
		const maxBudget = 1 << 20 // so that the product fits in 64 bits
		window = window * uint64(min(budget, maxBudget)) / uint64(t.records)
	}
	for window > 0 && budget > 0 {
		visited, covered := t.sweepStripe(cursor, window, budget, drop)
		cursor = (cursor + covered) % (1 << HashBits)
		window -= covered
		budget -= visited
	}
	return cursor
}

// sweepStripe sweeps at most window hashes, and stops at the end of the cursor's stripe. It returns how many
// records it visited and how many hashes it covered.
func (t *Table) sweepStripe(cursor, window uint64, budget int, drop func(Record) bool) (visited int, covered uint64) {
	stripe, first := StripeOf(cursor), tagOf(cursor)
	last := uint32(min(uint64(first)+window, 1<<32) - 1)
	var starts [Undecided + 2]int // of each part's entries in t.swept
	t.swept = t.swept[:0]
	for part := range t.parts() {
		t.swept = t.part(part, stripe).index.AppendRange(t.swept, first, last)
		starts[part+1] = len(t.swept)
	}
	if len(t.swept) > budget { // stop after a whole tag, because the order within one depends on the layout
		t.sorted = append(t.sorted[:0], t.swept...)
		slices.Sort(t.sorted)
		last = t.sorted[budget-1].Tag()
	}
	for part := range t.parts() {
		s := t.part(part, stripe)
		for _, e := range t.swept[starts[part]:starts[part+1]] {
			if e.Tag() > last {
				continue
			}
			visited++
			if drop(s.record(e.Value())) {
				s.index.Remove(e.Tag(), e.Value())
				t.markDead(part, s, e.Value())
			}
		}
		if isDone := last == 1<<32-1 || t.records == 0; isDone {
			s.index.Shrink()
		}
		t.compact(s)
	}
	return visited, uint64(last-first) + 1
}

// Stripes is the number of stripes.
const Stripes = stripes

// StripeOf returns the number of the stripe that has a hash.
func StripeOf(hash uint64) int { return int(uint8(hash >> 32)) }

// Stripe returns the records of a stripe. Unlike a capture, they are valid only until the table changes.
func (t *Table) Stripe(i int) Pages {
	pages := t.stripes[i].pages
	for part := Moves; part < t.parts(); part++ {
		pages = slices.Concat(pages, t.part(part, i).pages)
	}
	return pages
}

// Capture is a frozen view of a table. Another goroutine may read it while the table changes.
type Capture struct {
	Len     int            // number of records
	Stripes [stripes]Pages // in the order of their hashes
	table   *Table
}

// Capture copies a pointer for each page. Until [Capture.Release], the table copies a page before it changes it.
func (t *Table) Capture() *Capture {
	t.epoch++
	t.frozen = t.epoch
	t.openCaptures++
	c := &Capture{Len: t.records, table: t}
	for i := range t.stripes {
		c.Stripes[i] = slices.Clone(t.Stripe(i))
	}
	return c
}

// Release ends the capture. It changes the table, so it needs the same lock.
func (c *Capture) Release() {
	t := c.table
	t.openCaptures--
	if t.openCaptures == 0 {
		t.frozen = t.borrowed
	}
}

// unshare replaces page i of a stripe with a copy if a capture may read it.
func (t *Table) unshare(s *stripe, i int) {
	if s.pages[i].epoch < t.frozen {
		own := *s.pages[i]
		own.epoch = t.epoch
		s.pages[i] = &own
	}
}

// Pages is a captured stripe.
type Pages []*page

// Records iterates over the records. Their order differs between replicas.
func (pages Pages) Records(yield func(Record) bool) {
	for _, p := range pages {
		// After a corrupt size, the start of the next record is unknown.
		for r := Record(p.buf[:p.used]); len(r) > offKey && r.size() <= len(r); r = r[r.size():] {
			if r[offDead]&deadFlag == 0 && !yield(r) {
				return
			}
		}
	}
}
