package fsm

import (
	"bytes"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
)

// A hold in a snapshot:
//
//	16 bytes id
//	u8       flags: 1 a permit, 2 a reservation that is cancelled when it
//	         expires, 4 free, 8 a lease, 16 of an overflow bucket, 32 it has a
//	         caller, 64 it has costs; other bits are 0
//	uvarint  length of the costs, and their bytes, if it has any
//	uvarint  number of its set
//	uvarint  length of the key, and its bytes
//	u64      hash of the key that the caller asked for, if of an overflow bucket
//	uvarint  cost
//	uvarint  age: the stamp of the header minus the one when it was made
//	uvarint  time from then until it expires, nanoseconds
//	u64      caller, if it has one
//
// A settled hold:
//
//	16 bytes id
//	u8       bits 0-3: kind of the operation that settled it; bit 4: it expired;
//	         bit 5: it has a caller; other bits are 0
//	u64      fingerprint of the operation that made it
//	uvarint  age; uvarint cost asked for; uvarint committed, refunded, charged
//	u64      caller, if it has one
const (
	holdPermit   = 1
	holdCancel   = 2
	holdFree     = 4
	holdLease    = 8
	holdOverflow = 16
	holdCaller   = 32
	holdCosts    = 64

	settledByExpiry  = 1 << 4
	settledHasCaller = 1 << 5
)

// list returns all holds, in no particular order.
func (t *holds) list() []*hold {
	l := make([]*hold, len(t.due))
	for i, n := range t.due {
		l[i] = n.hold
	}
	return l
}

func (c *Capture) holdRecords(number []uint32, f *itemWriter) {
	slices.SortFunc(c.holds, func(a, b *hold) int { return bytes.Compare(a.id[:], b.id[:]) })
	for _, h := range c.holds {
		flags := byte(0)
		switch h.kind {
		case api.Acquire:
			flags |= holdPermit
		case api.Lease:
			flags |= holdLease
		}
		if h.cancel {
			flags |= holdCancel
		}
		if h.free {
			flags |= holdFree
		}
		if h.key[0] == overflowMark {
			flags |= holdOverflow
		}
		if h.caller != 0 {
			flags |= holdCaller
		}
		f.buf = append(f.buf, h.id[:]...)
		if h.costs == "" {
			f.buf = append(f.buf, flags)
		} else {
			f.buf = api.AppendString(append(f.buf, flags|holdCosts), string(h.costs))
		}
		f.buf = binary.AppendUvarint(f.buf, uint64(number[h.set.id]))
		f.buf = api.AppendString(f.buf, h.key)
		if h.key[0] == overflowMark {
			f.buf = binary.LittleEndian.AppendUint64(f.buf, h.keyHash)
		}
		f.buf = binary.AppendUvarint(f.buf, uint64(h.cost))
		f.buf = binary.AppendUvarint(f.buf, c.st.stamp-h.createdAt)
		f.buf = binary.AppendUvarint(f.buf, h.expires-h.createdAt)
		if h.caller != 0 {
			f.buf = binary.LittleEndian.AppendUint64(f.buf, h.caller)
		}
		f.endItem()
	}
	f.flush()
}

func (c *Capture) settledRecords(f *itemWriter) {
	left, from := c.settledCount, c.settledFrom
	for _, chunk := range c.settled {
		for _, e := range chunk[from:] {
			if left == 0 {
				break
			}
			left--
			how := byte(e.by)
			if e.expiry {
				how |= settledByExpiry
			}
			if e.caller != 0 {
				how |= settledHasCaller
			}
			f.buf = append(append(f.buf, e.id[:]...), how)
			f.buf = binary.LittleEndian.AppendUint64(f.buf, e.fingerprint)
			for _, v := range [...]uint64{c.st.stamp - e.at, uint64(e.cost), uint64(e.committed), uint64(e.refunded), uint64(e.charged)} {
				f.buf = binary.AppendUvarint(f.buf, v)
			}
			if e.caller != 0 {
				f.buf = binary.LittleEndian.AppendUint64(f.buf, e.caller)
			}
			f.endItem()
		}
		from = 0
	}
	f.flush()
}

func (l *snapshotReader) hold(r *reader) {
	h := &hold{kind: api.Reserve}
	copy(h.id[:], r.bytes(16))
	flags := r.fixed(1)
	switch {
	case flags&holdPermit != 0:
		h.kind = api.Acquire
	case flags&holdLease != 0:
		h.kind = api.Lease
	}
	h.cancel, h.free = flags&holdCancel != 0, flags&holdFree != 0
	if flags&holdCosts != 0 {
		h.costs = api.Costs(strings.Clone(r.text()))
	}
	h.set = l.set(r.uvarint())
	h.key = strings.Clone(r.text())
	h.keyHash = api.Hash(h.key)
	if flags&holdOverflow != 0 {
		h.keyHash = r.fixed(8)
	}
	h.cost = int64(r.uvarint())
	h.createdAt = l.state.stamp - r.uvarint()
	h.expires = h.createdAt + r.uvarint()
	h.createdAt -= l.paused
	if flags&holdCaller != 0 {
		h.caller = r.fixed(8)
	}
	if r.bad || h.set == nil {
		r.fail()
		return
	}
	l.state.holds.add(h)
}

func (l *snapshotReader) settledHold(r *reader) {
	e := settledHold{}
	copy(e.id[:], r.bytes(16))
	how := r.fixed(1)
	e.by, e.expiry = api.Kind(how&^(settledByExpiry|settledHasCaller)), how&settledByExpiry != 0
	e.permit, e.fingerprint = e.by == api.Release, r.fixed(8)
	e.at = l.state.stamp - r.uvarint()
	e.cost, e.committed, e.refunded, e.charged = int64(r.uvarint()), int64(r.uvarint()), int64(r.uvarint()), int64(r.uvarint())
	if how&settledHasCaller != 0 {
		e.caller = r.fixed(8)
	}
	if !r.bad {
		l.state.holds.settled.add(e)
	}
}
