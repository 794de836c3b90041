// Package fair divides a limited resource, such as memory, among callers so that no caller can starve the others.
package fair

// Share counts how much of a resource each caller holds. A caller may hold at most as much as is still
// free. So a single caller can have half of everything, and n greedy callers leave at least 1/2ⁿ for the others.
//
// A Share is not safe for concurrent use. Its results depend only on earlier calls, so state machines
// can use it.
type Share struct {
	Total int

	used int
	held map[uint64]int // by caller; callers that hold nothing have no entry
}

// Fits reports whether a caller may take n more: afterwards, it must hold no more than is left free.
func (s *Share) Fits(caller uint64, n int) bool { return s.held[caller]+n <= s.Total-s.used-n }

// Add adds n to what a caller holds, even if it doesn't fit. n is negative to give something back.
func (s *Share) Add(caller uint64, n int) {
	s.used += n
	n += s.held[caller]
	if n == 0 {
		delete(s.held, caller)
		return
	}
	if s.held == nil {
		s.held = map[uint64]int{}
	}
	s.held[caller] = n
}

// Take is like Add, but only if n fits. It reports whether it did.
func (s *Share) Take(caller uint64, n int) bool {
	if !s.Fits(caller, n) {
		return false
	}
	s.Add(caller, n)
	return true
}

// Used returns the total that all callers hold.
func (s *Share) Used() int { return s.used }

// Held returns how much a caller holds.
func (s *Share) Held(caller uint64) int { return s.held[caller] }
