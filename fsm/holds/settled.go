package holds

import (
	"encoding/binary"
	"fmt"
	"strings"

	"github.com/rlstore/rlstore/fsm/internal/queue"
	"github.com/rlstore/rlstore/internal/cluster/fair"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/codec"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

const (
	// settledWindow is how long a settled hold is remembered: 5 minutes of cluster time, in nanoseconds.
	settledWindow = 5 * 60 * 1_000_000_000
	// settledBytes is how much of its caller's share it uses.
	settledBytes = 128
)

// Settled records how a hold ended, so that a retry gets the same result.
type Settled struct {
	ID          wire.HoldID
	EndedBy     wire.Kind // a commit, cancel or release, even if it expired
	Expired     bool
	Fingerprint uint64 // of the operation that made it
	FinalPrice  int64  // the cost that the commit asked for, or a negative hash of its costs
	EndedAt     uint64 // timestamp
	Caller      uint64 // who made it

	Committed, Refunded, Charged int64        // see wire.HoldResult
	Receipt                      wire.Receipt // of a commit, from format 5 on
}

// IsPermit reports whether the hold was a permit.
func (h *Settled) IsPermit() bool { return h.EndedBy == wire.ReleasePermit }

func (h *Settled) bytes() int { return settledBytes + len(h.Receipt) }

func (h *Settled) isForgotten(now uint64) bool { return now-h.EndedAt >= settledWindow }

// SettledLog remembers recently settled holds.
type SettledLog struct {
	queue  queue.Queue[Settled]
	byID   map[wire.HoldID]uint64 // numbers in the queue
	memory *fair.Share
}

// NewSettledLog returns an empty log that counts against the given memory.
func NewSettledLog(memory *fair.Share) *SettledLog {
	return &SettledLog{byID: map[wire.HoldID]uint64{}, memory: memory}
}

// Len returns the number of holds.
func (l *SettledLog) Len() int { return l.queue.Len() }

// Capture returns the holds, oldest first. Later changes don't affect them.
func (l *SettledLog) Capture() queue.Queue[Settled] { return l.queue.Capture() }

// Find returns how a hold ended, or nil if that is not remembered.
func (l *SettledLog) Find(id wire.HoldID, now uint64) *Settled {
	if n, ok := l.byID[id]; ok && !l.queue.Get(n).isForgotten(now) {
		return l.queue.Get(n)
	}
	return nil
}

// Add returns the stored copy of h.
func (l *SettledLog) Add(h Settled) *Settled {
	l.memory.Add(h.Caller, h.bytes())
	n := l.queue.Push(h)
	l.byID[h.ID] = n
	return l.queue.Get(n)
}

// DeleteAll forgets the holds for which drop returns true.
func (l *SettledLog) DeleteAll(drop func(*Settled) bool) {
	all := l.queue
	*l = *NewSettledLog(l.memory) // a queue can't have gaps
	for h := range all.All {
		l.memory.Add(h.Caller, -h.bytes())
		if !drop(h) {
			l.Add(*h)
		}
	}
}

// Expire forgets at most budget holds that are older than [settledWindow].
func (l *SettledLog) Expire(now uint64, budget int) {
	for q := &l.queue; budget > 0 && q.Len() > 0 && q.Oldest().isForgotten(now); budget-- {
		h := q.Oldest()
		if l.byID[h.ID] == q.Head() { // otherwise, the id was used again
			delete(l.byID, h.ID)
		}
		l.memory.Add(h.Caller, -h.bytes())
		q.Pop()
	}
}

const (
	flagExpired    = 1 << 4
	flagHasCaller  = 1 << 5
	flagHasReceipt = 1 << 6
)

// Append appends h as a snapshot with the timestamp now has it:
//
//	16 bytes id
//	u8       bits 0-3: kind of the operation that settled it; bit 4: it expired;
//	         bit 5: it has a caller; bit 6: it has a receipt; bit 7 is 0
//	u64      fingerprint
//	uvarint  age; uvarint final price; uvarint committed, refunded, charged
//	u64      caller, if it has one
//	uvarint  length, receipt, if it has one
func (h *Settled) Append(dst []byte, now uint64) []byte {
	how := byte(h.EndedBy) | codec.FlagIf(h.Expired, flagExpired) | codec.FlagIf(h.Caller != 0, flagHasCaller) |
		codec.FlagIf(h.Receipt != "", flagHasReceipt)
	dst = binary.LittleEndian.AppendUint64(append(append(dst, h.ID[:]...), how), h.Fingerprint)
	for _, v := range [...]int64{int64(now - h.EndedAt), h.FinalPrice, h.Committed, h.Refunded, h.Charged} {
		dst = binary.AppendUvarint(dst, uint64(v))
	}
	dst = codec.AppendUnlessZero(dst, h.Caller)
	if h.Receipt != "" {
		dst = codec.AppendString(dst, string(h.Receipt))
	}
	return dst
}

// Load adds a hold that [Settled.Append] has written in a format.
func (l *SettledLog) Load(r *codec.Reader, now uint64, format uint8) {
	var h Settled
	copy(h.ID[:], r.Bytes(16))
	how := r.Byte()
	hasReceipt := how&flagHasReceipt != 0 && formats.SealedReceipts.In(format)
	how &^= codec.FlagIf(hasReceipt, flagHasReceipt)
	h.EndedBy, h.Expired = wire.Kind(how&^(flagExpired|flagHasCaller)), how&flagExpired != 0
	h.Fingerprint, h.EndedAt, h.FinalPrice = r.Fixed(8), now-r.Uvarint(), int64(r.Uvarint())
	h.Committed, h.Refunded, h.Charged = int64(r.Uvarint()), int64(r.Uvarint()), int64(r.Uvarint())
	if how&flagHasCaller != 0 {
		h.Caller = r.Fixed(8)
	}
	if hasReceipt {
		h.Receipt = wire.Receipt(strings.Clone(r.Text()))
	}
	if r.Err() == nil {
		l.Add(h)
	}
}

// String says how the hold ended.
func (h *Settled) String() string {
	switch {
	case h.IsPermit() && h.Expired:
		return "the permit has expired"
	case h.IsPermit():
		return "the permit was released"
	case h.EndedBy == wire.CancelReservation && h.Expired:
		return "the reservation has expired and was cancelled"
	case h.EndedBy == wire.CancelReservation:
		return "the reservation was cancelled"
	case h.FinalPrice < 0 && h.Expired:
		return "the reservation has expired and was committed with its costs"
	case h.FinalPrice < 0:
		return "the reservation was committed with other costs"
	case h.Expired:
		return fmt.Sprintf("the reservation has expired and was committed with its cost of %d", h.FinalPrice)
	}
	return fmt.Sprintf("the reservation was committed with a cost of %d", h.FinalPrice)
}
