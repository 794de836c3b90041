package bucket

import "github.com/rlstore/rlstore/internal/wire"

// A limit's headroom is a part of its tokens or permits that an operation without priority doesn't see. No level stores
// it.
//
//   - Such an operation never borrows the headroom, even if it may wait.
//   - While any headroom is left, its denial starts no block and sends no warning.
//   - Overdraws, commits and syncs are charged as usual.

// headroomOf returns the headroom of each limit, or nil if none has any.
func headroomOf(set *wire.LimitSet) (tokens []int64) {
	for i, l := range set.Limits {
		if l.Headroom == 0 {
			continue
		}
		if tokens == nil {
			tokens = make([]int64, len(set.Limits))
		}
		tokens[i] = l.Share(l.Headroom)
	}
	return tokens
}

// reserved returns how much of limit i an operation must leave.
func (s *Set) reserved(i int, priority bool) int64 {
	if s.headroom == nil || priority {
		return 0
	}
	return s.headroom[i]
}

// left returns the part of [Bucket.Left] that the operation may use.
func (v View) left(i int) int64 {
	return v.withCredits(i, v.Set.Limits[i].Left(&v.Levels[i], v.At.Stamp)) - v.Set.reserved(i, v.Priority)
}

// hasHeadroom reports whether the headroom is still there after the bucket was charged p.
func (v View) hasHeadroom(p Price) bool {
	s := v.Set
	for i := range s.headroom {
		mustLeaveSome := s.reserved(i, v.Priority) > 0 && !s.IsShadow(i)
		if mustLeaveSome && p.ForLimit(s, i) > 0 && v.left(i) < 0 {
			return false
		}
	}
	return true
}
