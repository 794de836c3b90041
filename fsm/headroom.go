package fsm

import "github.com/rlstore/rlstore/internal/wire"

// A limit's headroom is a part of its tokens or permits that an operation without priority doesn't see; see
// [bucket.left]. No level stores it.
//
//   - Such an operation never borrows the headroom, even if it may wait.
//   - While any headroom is left, its denial starts no block and sends no warning.
//   - Overdraws, commits and syncs are charged as usual.

// headroomOf returns the headroom of each limit, or nil if none has any.
func headroomOf(set *wire.LimitSet) (tokens []int64) {
	for i, l := range set.Limits {
		if l.Headroom != 0 {
			if tokens == nil {
				tokens = make([]int64, len(set.Limits))
			}
			tokens[i] = l.Share(l.Headroom)
		}
	}
	return tokens
}

// reserved returns how much of limit i an operation must leave.
func (s *limitSet) reserved(i int, priority bool) int64 {
	if s.headroom == nil || priority {
		return 0
	}
	return s.headroom[i]
}

// hasHeadroom reports whether the headroom is still there after b was charged p.
func (b *bucket) hasHeadroom(p price) bool {
	for i := range b.set.headroom {
		if b.set.reserved(i, b.priority) > 0 && p.forLimit(b.set, i) > 0 && !b.set.isShadow(i) && b.left(i) < 0 {
			return false
		}
	}
	return true
}
