package algorithm

import "github.com/rlstore/rlstore/internal/wire"

// Level is the state of one limit at some moment. Fields that the limit's algorithm doesn't use are 0.
type Level struct {
	// Tokens is the number of whole tokens or permits that are left. A negative number is a debt, which never exceeds
	// MaxBurst-burst. A sliding window has its own fields, so use [Limit.Left] unless you know the algorithm.
	Tokens int64

	Fraction    uint64 // token bucket: part of another token, in units of 1/per
	WindowStart int64  // fixed window: the time of day at which its window started; may be before 1970
	NextPermit  uint64 // concurrency: if no permit is left, the stamp at which the next one is free

	// Sliding window: the tokens charged to each window. The current one contains the bucket's stamp.
	Previous, Current, Next uint64
}

// Packed is a level as it is stored in records and snapshots. Only a sliding window stores Third.
type Packed struct {
	First         int64
	Second, Third uint64
}

// Words returns how many fields of [Packed] are stored.
func (l *Limit) Words() int {
	if l.Algorithm == wire.SlidingWindow {
		return 3
	}
	return 2
}

// Pack returns the stored form of a level.
func (l *Limit) Pack(v *Level) Packed {
	switch l.Algorithm {
	case wire.TokenBucket:
		return Packed{v.Tokens, v.Fraction, 0}
	case wire.FixedWindow:
		return Packed{v.Tokens, uint64(v.WindowStart), 0}
	case wire.SlidingWindow:
		return Packed{int64(v.Current), v.Previous, v.Next}
	}
	return Packed{v.Tokens, v.NextPermit, 0}
}

// Unpack is the inverse of [Limit.Pack]. If p may be corrupt, call [Limit.Check] afterwards.
func (l *Limit) Unpack(p Packed) Level {
	switch l.Algorithm {
	case wire.TokenBucket:
		return Level{Tokens: p.First, Fraction: p.Second}
	case wire.FixedWindow:
		return Level{Tokens: p.First, WindowStart: int64(p.Second)}
	case wire.SlidingWindow:
		return Level{Current: uint64(p.First), Previous: p.Second, Next: p.Third}
	}
	return Level{Tokens: p.First, NextPermit: p.Second}
}
