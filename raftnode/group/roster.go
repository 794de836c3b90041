package group

import (
	"slices"

	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/raftnode/member"
)

// roster is what a leader knows when it chooses a member to drop.
type roster struct {
	self              member.ID
	voters, nonvoters []member.ID // without the catalog's nonvoters, which always stay
	goal              []member.ID
	placement         catalogfsm.Placement
	canStore          func(member.ID) bool
}

func (g *Group) roster(goal []member.ID) roster {
	r := roster{self: g.self, goal: goal, placement: g.catalogView().Placement, canStore: g.canStore}
	r.voters, r.nonvoters = g.Replica.Membership()
	if g.ID == CatalogID {
		r.nonvoters = nil
	}
	return r
}

// nextToGo returns the member to drop now, or "". promoted says that the group has just got a healthy voter.
func (r roster) nextToGo(promoted bool) member.ID {
	id := r.leastNeeded()
	if id == "" || id == r.self || !promoted && r.wouldWeaken(id) {
		return ""
	}
	return id
}

// leastNeeded returns the member outside of the goal that adds the least safety, or "" if the group needs them all.
func (r roster) leastNeeded() member.ID {
	surplus := slices.Clone(r.nonvoters)
	if len(r.voters) > len(r.goal) {
		surplus = append(surplus, r.voters...)
	}
	surplus = slices.DeleteFunc(surplus, func(id member.ID) bool { return slices.Contains(r.goal, id) })
	if len(surplus) == 0 {
		return ""
	}
	return slices.MaxFunc(surplus, func(a, b member.ID) int { return r.redundancy(a) - r.redundancy(b) })
}

// redundancy is highest for a member that adds no safety. Otherwise, it grows with the other voters in its zone.
func (r roster) redundancy(id member.ID) (n int) {
	useless, zones := !slices.Contains(r.voters, id) || !r.canStore(id), r.placement.Zones
	for _, voter := range r.voters {
		if useless || voter != id && zones[string(voter)] == zones[string(id)] {
			n += 2
		}
	}
	if id == r.self { // it would have to transfer leadership first, so it loses a tie
		n--
	}
	return n
}

// wouldWeaken reports whether a voter that can store entries would make way for one in the goal that can't. The catalog's
// leader then changes the goal, unless the operator is removing that voter.
func (r roster) wouldWeaken(id member.ID) bool {
	if !slices.Contains(r.voters, id) || !r.canStore(id) || slices.Contains(r.placement.Leaving, string(id)) {
		return false
	}
	return slices.ContainsFunc(r.goal, func(id member.ID) bool { return slices.Contains(r.voters, id) && !r.canStore(id) })
}
