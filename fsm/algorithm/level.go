package algorithm

import (
	"encoding/binary"

	"github.com/rlstore/rlstore/internal/wire"
)

// Level is the state of one limit at some moment. Fields that the limit's algorithm doesn't use are 0.
type Level struct {
	// Tokens is the number of whole tokens or permits that are left. A negative number is a debt, which never exceeds
	// MaxBurst-burst. A sliding window has its own fields, so use [Limit.Left] unless you know the algorithm.
	Tokens int64
	// Excess is the number of used tokens that are not in Tokens, because they delay no take; see debt.go.
	Excess int64
	// Waiting says that the debt belongs to takes that wait, so an edit must keep their place. It ends with the debt.
	Waiting bool

	Fraction    uint64 // token bucket: part of another token, in units of 1/per
	WindowStart int64  // fixed and first-use window: the time of day at which it started; may be before 1970
	Age         int64  // first-use window: nanoseconds since it began; 0 while it is full, and negative before a turn
	NextPermit  uint64 // concurrency: if no permit is left, the timestamp at which the next one is free
	groups      groups // sliding window
	lingering   *group // sliding window: merged tokens that count only for takes that wait; never changed in place
	moves       moves  // monthly window

	// Weighted window: the tokens charged to each window. The current one contains the bucket's timestamp.
	Previous, Current, Next uint64
}

// A level is stored as little-endian words, without its Excess, its moves and its log. The first word is signed.
const (
	wordSize = 8
	// waitingOffset is subtracted from a debt to store Level.Waiting. It is far larger than any debt.
	waitingOffset = 1 << 62
)

// MaxWords is the largest result of [Limit.Words].
const MaxWords = 2 * maxGroups

func word(b []byte, i int) uint64 { return binary.LittleEndian.Uint64(b[i*wordSize:]) }

// Words returns the size of a stored level in words.
func (l *Limit) Words() int {
	switch l.Algorithm {
	case wire.SlidingWindow:
		return MaxWords
	case WeightedWindow, wire.FirstUseWindow:
		return 3
	}
	return 2
}

// Pack stores a level in dst, which has exactly its size. timestamp is the cluster time of the level.
func (l *Limit) Pack(v *Level, timestamp uint64, dst []byte) {
	first, second := uint64(v.Tokens), v.Fraction
	if v.Waiting && v.Tokens < 0 {
		first -= waitingOffset
	}
	switch l.Algorithm {
	case wire.FixedWindow:
		second = uint64(v.WindowStart)
	case wire.FirstUseWindow:
		second = uint64(v.Age)
		binary.LittleEndian.PutUint64(dst[2*wordSize:], uint64(v.WindowStart))
	case wire.Concurrency:
		second = v.NextPermit
	case wire.SlidingWindow:
		l.packSliding(v, timestamp, dst)
		return
	case WeightedWindow:
		first, second = v.Current, v.Previous
		binary.LittleEndian.PutUint64(dst[2*wordSize:], v.Next)
	}
	pair := (*[2 * wordSize]byte)(dst) // saves bounds checks
	binary.LittleEndian.PutUint64(pair[:], first)
	binary.LittleEndian.PutUint64(pair[wordSize:], second)
}

// Unpack is the inverse of [Limit.Pack]. If src may be corrupt, call [Limit.Check] afterwards.
func (l *Limit) Unpack(v *Level, timestamp uint64, src []byte) {
	first, second := word(src, 0), word(src, 1)
	switch l.Algorithm {
	case wire.TokenBucket:
		*v = Level{Tokens: int64(first), Fraction: second}
	case wire.FixedWindow:
		*v = Level{Tokens: int64(first), WindowStart: int64(second)}
	case wire.FirstUseWindow:
		*v = Level{Tokens: int64(first), Age: int64(second), WindowStart: int64(word(src, 2))}
	case wire.Concurrency:
		*v = Level{Tokens: int64(first), NextPermit: second}
	case wire.SlidingWindow:
		*v = Level{groups: l.unpackSliding(src, timestamp)}
	case WeightedWindow:
		*v = Level{Current: first, Previous: second, Next: word(src, 2)}
	}
	if v.Tokens < -waitingOffset && !l.Legacy {
		v.Tokens, v.Waiting = v.Tokens+waitingOffset, true
	}
}
