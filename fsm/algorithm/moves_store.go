package algorithm

import (
	"encoding/binary"
	"slices"

	"github.com/rlstore/rlstore/fsm/calendar"
)

// The moves of a level are stored as little-endian words: their number, and then the fields of each.
const moveWords = 4

// maxMoves exceeds the days of a month. So of more moves than that, two end on the same day, and can share their tokens.
const maxMoves = 40

// IsMovable reports whether the levels of l can have moves.
func (l *Limit) IsMovable() bool { return l.isMovable }

// MoveWords returns how many words [Level.AppendMoves] appends.
func (v *Level) MoveWords() int { return 1 + len(v.moves)*moveWords }

// AppendMoves appends the moves of a level.
func (v *Level) AppendMoves(dst []byte) []byte {
	dst = binary.LittleEndian.AppendUint64(dst, uint64(len(v.moves)))
	for _, m := range v.moves {
		for _, n := range [moveWords]int64{m.tokens, m.from, m.at, m.until} {
			dst = binary.LittleEndian.AppendUint64(dst, uint64(n))
		}
	}
	return dst
}

// CutMoves is the inverse of [Level.AppendMoves], and returns the rest of src. Call it after [Limit.Unpack].
func (v *Level) CutMoves(src []byte) (rest []byte, ok bool) {
	if len(src) < wordSize || word(src, 0) > maxMoves || int(word(src, 0))*moveWords >= len(src)/wordSize {
		return nil, false
	}
	for i := range int(word(src, 0)) {
		value := func(j int) int64 { return int64(word(src, 1+i*moveWords+j)) }
		v.moves = append(v.moves, move{value(0), value(1), value(2), value(3)})
	}
	return src[v.MoveWords()*wordSize:], true
}

// FitMoves forgets moves until they need at most some words, which must be enough for two. Their tokens go on counting, but
// refunds no longer find them.
func (v *Level) FitMoves(words int) {
	for len(v.moves) > maxMoves || v.MoveWords() > words {
		gone, heir := v.moves.spare()
		v.addToMove(heir, v.moves[gone].tokens)
		v.moves = slices.Delete(slices.Clone(v.moves), gone, gone+1)
	}
}

// spare returns the oldest move that has no tokens, or whose tokens end with those of a later one. Failing that, it returns the
// last two.
func (ms moves) spare() (gone, heir int) {
	for i := len(ms) - 1; i > 0; i-- {
		if j := slices.IndexFunc(ms[:i], func(m move) bool { return ms[i].tokens == 0 || m.until == ms[i].until }); j >= 0 {
			return i, j
		}
	}
	return len(ms) - 1, len(ms) - 2
}

func (ms moves) check() error {
	for _, m := range ms {
		hasTimes := min(m.at, m.until) >= 0 && max(m.at, m.until) <= calendar.MaxTime+1
		if m.tokens < 0 || m.tokens > MaxBurst || !hasTimes {
			return ErrFieldOutOfRange
		}
	}
	return nil
}
