package retries

import (
	"encoding/binary"
	"iter"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/internal/table"
	"github.com/rlstore/rlstore/internal/wire/codec"
)

// After a fork, a side may need a session only to reject its used numbers. If there are many such sessions, it closes the
// oldest: it rejects all their batches, and their clients start new sessions. That takes 2 bytes instead of 256.

const (
	// maxBareSessions is how many sessions without a reply each side keeps open. In an open one, a batch whose attempt was
	// lost can still be decided. In a closed one, its outcome stays unknown.
	maxBareSessions = 512

	// With these, a filter mistakes about one new session in 2,000 for a closed one. Its client then starts another.
	filterBytesPerSession = 2
	filterBitsSet         = 11
	filterPadding         = 64 // bytes, so that a small filter is no worse

	// filterOwner is the caller that filters count against, because they mix the sessions of all callers.
	filterOwner = ^uint64(0)
)

// Closed is a Bloom filter of the sessions that one fork has closed. It never changes, so shards and captures share it.
type Closed struct {
	lastUsed uint64 // the latest timestamp of its sessions
	bits     []byte
}

// close remembers that some sessions are closed. They must not be in ss.
func (ss *Sessions) close(sessions []*Session) {
	if len(sessions) == 0 {
		return
	}
	c := Closed{bits: make([]byte, filterPadding+len(sessions)*filterBytesPerSession)}
	for _, s := range sessions {
		c.lastUsed = max(c.lastUsed, s.lastUsed)
		hash := api.Hash(string(s.id[:]))
		for n := range uint64(filterBitsSet) {
			i, mask := c.bit(hash, n)
			c.bits[i] |= mask
		}
	}
	ss.addClosed(c)
}

func (ss *Sessions) addClosed(c Closed) {
	ss.closed = append(ss.closed, c)
	ss.memory.Add(filterOwner, len(c.bits))
}

// bit returns the position of the nth bit for the hash of an id.
func (c *Closed) bit(hash, n uint64) (index uint64, mask byte) {
	at := table.Mix(hash+n) % uint64(8*len(c.bits))
	return at / 8, 1 << (at % 8)
}

func (c *Closed) has(hash uint64) bool {
	for n := range uint64(filterBitsSet) {
		if i, mask := c.bit(hash, n); c.bits[i]&mask == 0 {
			return false
		}
	}
	return true
}

// mayBeClosed is true for every closed session, and for a few others.
func (ss *Sessions) mayBeClosed(id [16]byte) bool {
	return slices.ContainsFunc(ss.closed, func(c Closed) bool { return c.has(api.Hash(string(id[:]))) })
}

// expireClosed removes the filters whose sessions would all have expired.
func (ss *Sessions) expireClosed(now uint64) {
	ss.closed = slices.DeleteFunc(ss.closed, func(c Closed) bool {
		if !expired(c.lastUsed, now, SessionWindow) {
			return false
		}
		ss.memory.Add(filterOwner, -len(c.bits))
		return true
	})
}

// CaptureClosed returns the filters, in the order of their forks.
func (ss *Sessions) CaptureClosed() []Closed { return slices.Clone(ss.closed) }

// Pieces iterates over the filter as a snapshot has it. Each piece is valid until the next one:
//
//	uvarint timestamp of the last use; uvarint offset in the filter; at most size bytes of it
func (c *Closed) Pieces(size int) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		var piece []byte
		for offset := 0; offset < len(c.bits); offset += size {
			piece = binary.AppendUvarint(binary.AppendUvarint(piece[:0], c.lastUsed), uint64(offset))
			piece = append(piece, c.bits[offset:min(offset+size, len(c.bits))]...)
			if !yield(piece) {
				return
			}
		}
	}
}

// LoadClosed adds one of [Closed.Pieces]. It must be the rest of r.
func (ss *Sessions) LoadClosed(r *codec.Reader) {
	lastUsed, offset, bits := r.Uvarint(), r.Uvarint(), r.Rest()
	switch {
	case len(bits) == 0: // a backup can be forged
	case offset == 0 || len(ss.closed) == 0:
		ss.addClosed(Closed{lastUsed, slices.Clone(bits)})
	default:
		last := &ss.closed[len(ss.closed)-1]
		last.bits = append(last.bits, bits...)
		ss.memory.Add(filterOwner, len(bits))
	}
}
