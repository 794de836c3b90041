package placement

import (
	"cmp"
	"slices"
)

// search improves an assignment of groups to nodes step by step. Each step lowers the number of assigned nodes
// that share a zone, or else the sum of the squares of the loads, so the search ends.
type search struct {
	zones, load           []int   // by node
	weights               []int   // by group
	before, assignedNodes [][]int // by group: its nodes at the start, and now
	allowed               func(group, node int) bool
}

func newSearch(zones, weights []int, before [][]int, allowed func(group, node int) bool) *search {
	s := &search{zones, make([]int, len(zones)), weights, before, make([][]int, len(before)), allowed}
	for group, nodes := range before {
		for _, n := range nodes {
			s.add(group, n)
		}
	}
	return s
}

func (s *search) add(group, node int) {
	s.assignedNodes[group] = append(s.assignedNodes[group], node)
	s.load[node] += s.weights[group]
}

func (s *search) remove(group, node int) {
	s.assignedNodes[group] = slices.DeleteFunc(s.assignedNodes[group], func(n int) bool { return n == node })
	s.load[node] -= s.weights[group]
}

// neighbors counts a group's assigned nodes in the zone of a node, apart from one.
func (s *search) neighbors(group, node, except int) (n int) {
	for _, other := range s.assignedNodes[group] {
		n += count(other != except && s.zones[other] == s.zones[node])
	}
	return n
}

// move replaces one node assigned to a group. Its other fields say what that adds to each cost.
type move struct {
	group, from, to           int
	crowding, squares, copies int
}

// improve takes steps until none helps. Those that need no further copy come first.
func (s *search) improve() {
	for maxCopies := range 2 {
		for step := s.bestStep(maxCopies); step != nil; step = s.bestStep(maxCopies) {
			for _, m := range step {
				s.remove(m.group, m.from)
				s.add(m.group, m.to)
			}
		}
	}
}

// moves lists the moves that crowd no zone, by the node that they relieve.
func (s *search) moves(maxCopies int) [][]move {
	moves := make([][]move, len(s.load))
	for group, assignedNodes := range s.assignedNodes {
		w := s.weights[group]
		for to := range s.load {
			if slices.Contains(assignedNodes, to) || !s.allowed(group, to) {
				continue
			}
			for _, from := range assignedNodes {
				m := move{
					group: group, from: from, to: to,
					crowding: s.neighbors(group, to, from) - s.neighbors(group, from, from),
					squares:  2 * w * (s.load[to] + w - s.load[from]),
					copies:   count(slices.Contains(s.before[group], from)) - count(slices.Contains(s.before[group], to)),
				}
				if m.crowding <= 0 && m.copies <= maxCopies {
					moves[from] = append(moves[from], m)
				}
			}
		}
	}
	return moves
}

// bestStep returns the move that helps most. If none helps, it looks for two, of which the second relieves the target
// of the first: a node passes load on, or swaps a large shard for a small one.
func (s *search) bestStep(maxCopies int) (step []move) {
	moves := s.moves(maxCopies)
	best := move{copies: -2} // no step with the same crowding and squares beats this
	consider := func(sum move, parts ...move) {
		if cmp.Or(sum.crowding-best.crowding, sum.squares-best.squares, sum.copies-best.copies) < 0 {
			best, step = sum, append(step[:0], parts...)
		}
	}
	all := slices.Concat(moves...)
	for _, m := range all {
		consider(m, m)
	}
	if step != nil || len(all) == 0 || slices.Max(s.load)-slices.Min(s.load) <= 1 {
		return step
	}
	for _, a := range all {
		for _, b := range moves[a.to] {
			if a.group != b.group {
				overlap := 2 * s.weights[a.group] * s.weights[b.group] * (1 + count(b.to == a.from))
				consider(move{squares: a.squares + b.squares - overlap, copies: a.copies + b.copies}, a, b)
			}
		}
	}
	return step
}
