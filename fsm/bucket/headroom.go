package bucket

import "github.com/rlstore/rlstore/internal/wire"

// A limit's headroom is a part of its tokens or permits that an operation without priority doesn't see. No level stores
// it.
//
//   - Such an operation never borrows the headroom, even if it may wait.
//   - While any headroom is left, its denial starts no block and sends no warning.
//   - Overdraws, commits and syncs are charged as usual.
//   - With credits, it shrinks by what operations with priority have used in this window; from format 5 on.

// headroomOf returns the headroom of each limit, or nil if none has any.
func headroomOf(set *wire.LimitSet) (tokens []int64) {
	for i, l := range set.Limits {
		if l.Headroom == 0 || l.Overage {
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

// HasHeadroom reports whether limit i has any.
func (s *Set) HasHeadroom(i int) bool { return s.reserved(i, false) > 0 }

// reserved is like [Set.reserved] for the current window of a key.
func (v View) reserved(i int) int64 {
	tokens := v.Set.reserved(i, v.Priority)
	if tokens > 0 && i == v.Set.CreditLimit {
		tokens = max(0, tokens-v.Credits.WithPriority)
	}
	return tokens
}

// left returns the part of [Bucket.Left] that the operation may use.
func (v View) left(i int) int64 {
	return v.withCredits(i, v.Set.Limits[i].Left(&v.Levels[i], v.At.Timestamp)) - v.reserved(i)
}

// hasHeadroom reports whether the headroom is still there after the bucket was charged p.
func (v View) hasHeadroom(p Price) bool {
	s := v.Set
	for i := range s.headroom {
		mustLeaveSome := v.reserved(i) > 0 && !s.IsShadow(i)
		if mustLeaveSome && p.ForLimit(s, i) > 0 && v.left(i) < 0 {
			return false
		}
	}
	return true
}
