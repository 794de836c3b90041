package fsm

import (
	"slices"

	"github.com/rlstore/rlstore/api"
)

// The table stores the buckets of a shard in memory that the garbage collector does not scan.
//
// The hash of a bucket has 40 bits: 8 for one of 256 stripes, and 32 for a tag in the stripe's
// index. The index maps the tag to the bucket's record in the stripe's pages. Only
// compaction moves a record. A record never crosses a page; see record.go for its layout.
//
// A bucket with one limit usually takes 31 bytes plus its key, and another 10 to
// 20 bytes in the index. Dead records take up at most a quarter of a stripe or one page, whichever is more.
//
// A capture shares the pages; see [cow]. It doesn't need the index.
const (
	stripes  = 256
	hashBits = 40

	// A page is copied on its first write after a capture. An entry may change thousands of
	// pages, so they are small. But a capture copies the list of pages, and takes longer if
	// they are smaller.
	pageShift = 10
	pageSize  = 1<<pageShift - 16
)

// page is 1 KiB, including its two counters.
type page struct {
	epoch uint64 // cow.epoch when it was made
	used  uint64 // bytes of buf
	buf   [pageSize]byte
}

type stripe struct {
	index index
	pages []*page
	bytes int // of all records, including dead ones
	dead  int // bytes of dead records
}

type table struct {
	stripes [stripes]stripe
	n       int // buckets
	bytes   int // of all records, including dead ones
	memory  int // of all buckets, see bucketBytes

	overflow int // how many are overflow buckets
	cow      *cow
}

// place says where a record is, if it was found.
type place struct {
	loc   uint32 // page << pageShift | offset
	found bool
}

func stripeOf(hash uint64) uint8 { return uint8(hash >> 32) }
func tagOf(hash uint64) uint32   { return uint32(hash) }

// record returns the bytes from loc to the end of its page.
func (s *stripe) record(loc uint32) []byte {
	return s.pages[loc>>pageShift].buf[loc&(1<<pageShift-1):]
}

// The largest record must fit into a page. If it doesn't, this won't compile.
const _ = uint(pageSize - (recordHead + api.MaxKey + maxLimits*3*wordSize))

// record returns the record at a place returned by find.
func (t *table) record(hash uint64, where place) []byte {
	return t.stripes[stripeOf(hash)].record(where.loc)
}

// find looks up a bucket by keyspace and key. A record with an unknown set matches on its key alone, so that
// load can report the corruption.
func (t *table) find(hash uint64, keyspace, key string, sets *setStore) place {
	s := &t.stripes[stripeOf(hash)]
	if s.index.n == 0 {
		return place{}
	}
	tag, mask := tagOf(hash), len(s.index.slots)-1
	for i := s.index.home(tag); ; i = (i + 1) & mask {
		e := s.index.slots[i]
		if e == 0 {
			return place{}
		}
		if slotTag(e) != tag {
			continue
		}
		loc := slotValue(e)
		r := s.record(loc)
		if string(recordKey(r)) != key {
			continue
		}
		if own := sets.get(recordSetID(r)); own == nil || own.keyspace == keyspace {
			return place{loc, true}
		}
	}
}

// put stores b, in place of the record that find found, or as a new one. It copies key.
func (t *table) put(hash uint64, where place, key string, b *bucket, sets *setStore) {
	s := &t.stripes[stripeOf(hash)]
	b.set.refs++
	if where.found {
		r := s.record(where.loc)
		if int(r[offWords]) == b.set.words {
			sets.unref(sets.get(recordSetID(r)))
			b.pack(t.writable(s, where.loc), len(key))
			return
		}
		t.markDead(s, where.loc, sets)
		s.index.replace(tagOf(hash), where.loc, t.appendRecord(s, key, b))
	} else {
		s.index.add(tagOf(hash), t.appendRecord(s, key, b))
		t.n++
	}
	t.compact(s)
}

// drop removes the record at loc, which may be corrupt.
func (t *table) drop(hash uint64, loc uint32, sets *setStore) {
	t.dropAll(stripeOf(hash), []uint64{makeSlot(tagOf(hash), loc)}, sets)
}

// dropAll removes entries from the index of a stripe, with their records. It compacts the stripe
// at the end, because that moves records.
func (t *table) dropAll(stripe uint8, entries []uint64, sets *setStore) {
	s := &t.stripes[stripe]
	for _, e := range entries {
		s.index.remove(slotTag(e), slotValue(e))
		t.n--
		t.markDead(s, slotValue(e), sets)
	}
	t.compact(s)
}

// markDead marks a record as dead and releases its set.
func (t *table) markDead(s *stripe, loc uint32, sets *setStore) {
	r := t.writable(s, loc)
	size := sizeOf(r)
	if own := sets.get(recordSetID(r)); own != nil {
		t.count(own.usage, size, r[recordHead], -1)
		sets.unref(own)
	}
	s.dead += size
	r[offWords] |= recordDead
}

// appendRecord adds a record for b to a stripe, and returns its location.
func (t *table) appendRecord(s *stripe, key string, b *bucket) uint32 {
	size := recordSize(len(key), b.set.words)
	r, loc := t.allocate(s, size)
	b.pack(r, len(key))
	copy(r[recordHead:], key)
	s.bytes += size
	t.bytes += size
	t.count(b.set.usage, size, key[0], 1)
	return loc
}

// allocate reserves size bytes in the last page of a stripe, or in a new page if they don't fit.
func (t *table) allocate(s *stripe, size int) (r []byte, loc uint32) {
	last := len(s.pages) - 1
	if last < 0 || s.pages[last].used+uint64(size) > pageSize {
		s.pages = append(s.pages, &page{epoch: t.cow.epoch})
		last++
	}
	p := t.writablePage(s, last)
	start := p.used
	p.used += uint64(size)
	return p.buf[start:p.used], uint32(last)<<pageShift | uint32(start)
}

// writable returns the record at loc, so that it can be changed.
func (t *table) writable(s *stripe, loc uint32) []byte {
	return t.writablePage(s, int(loc>>pageShift)).buf[loc&(1<<pageShift-1):]
}

// writablePage returns page i of a stripe, after copying it if a capture shares it.
func (t *table) writablePage(s *stripe, i int) *page {
	p := s.pages[i]
	if t.cow.open > 0 && p.epoch < t.cow.shared {
		own := *p
		own.epoch = t.cow.epoch
		p = &own
		s.pages[i] = p
	}
	return p
}

// compact rewrites a stripe once its dead records exceed both one page and a quarter of its size.
func (t *table) compact(s *stripe) {
	if s.dead <= pageSize || s.dead*4 <= s.bytes {
		return
	}
	old := *s
	s.pages = make([]*page, 0, len(old.pages))
	for i, e := range s.index.slots {
		if e == 0 {
			continue
		}
		r := old.record(slotValue(e))
		moved, loc := t.allocate(s, sizeOf(r))
		copy(moved, r)
		s.index.slots[i] = makeSlot(slotTag(e), loc)
	}
	t.bytes -= s.dead
	s.bytes -= s.dead
	s.dead = 0
}

// pageList returns the pages of each stripe, for a capture.
func (t *table) pageList() [][]*page {
	list := make([][]*page, stripes)
	for i := range t.stripes {
		list[i] = slices.Clone(t.stripes[i].pages)
	}
	return list
}

// records is an iterator over the live records of a page.
func (p *page) records(yield func(r []byte) bool) {
	for off := uint64(0); off+recordHead <= p.used; {
		r := p.buf[off:p.used]
		size := sizeOf(r)
		if size > len(r) {
			return // the record is corrupt, so the start of the next one is unknown
		}
		if r[offWords]&recordDead == 0 && !yield(r[:size:size]) {
			return
		}
		off += uint64(size)
	}
}
