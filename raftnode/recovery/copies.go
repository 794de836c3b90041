package recovery

import (
	"cmp"
	"slices"
)

// finder finds the newest copy of each group. A shard can come out of its parent, so ask for them in ascending order.
type finder struct {
	sources []*source
	best    map[uint32]*state // of the groups that have yet to be returned
	damaged []string
}

func newFinder(sources []*source) *finder {
	return &finder{sources: sources, best: map[uint32]*state{}}
}

// offer keeps s if its log reaches furthest. A child continues the terms and indexes of its parent.
func (f *finder) offer(s *state) {
	if best := f.best[s.ID]; best == nil || cmp.Or(cmp.Compare(s.Term, best.Term), cmp.Compare(s.Index, best.Index)) > 0 {
		f.best[s.ID] = s
	}
}

// newest returns the state of a group, which is empty if the group is lost.
func (f *finder) newest(group uint32) (*state, error) {
	inherited := cmp.Or(f.best[group], newState(group))
	delete(f.best, group)
	var children []*state
	for _, src := range f.sources {
		if !slices.Contains(src.node.Groups(), group) { // any files are incomplete, or half deleted
			continue
		}
		s := newState(group)
		damage, err := s.load(src)
		if err != nil {
			return nil, err
		}
		for _, err := range damage {
			f.damaged = append(f.damaged, err.Error())
		}
		children, s.children = append(children, s.children...), nil
		f.offer(s)
	}
	f.offer(inherited) // last, so that the group's own files win a tie
	best := f.best[group]
	delete(f.best, group)
	for _, child := range children {
		// A fork that the newest copy lacks was never committed.
		if child.shard.Stats().SlotMapVersion <= best.shard.Stats().SlotMapVersion {
			f.offer(child)
		}
	}
	if best.Index == 0 { // it starts over as a new group
		best.Group = Group{ID: group, Lost: true, Index: 1, Term: 1}
	}
	return best, nil
}
