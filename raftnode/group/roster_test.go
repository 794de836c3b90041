package group

import (
	"slices"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/member"
)

// The goal is a1, b1 and c1. A node's letter is its zone.
func TestALeaderDropsTheMemberThatAddsTheLeastSafety(t *testing.T) {
	ids := func(names string) (list []member.ID) {
		for name := range strings.FieldsSeq(names) {
			list = append(list, member.ID(name))
		}
		return list
	}
	for _, tt := range []struct {
		name, leader, voters, nonvoters, unfit, leaving string
		promoted                                        bool
		want                                            member.ID
	}{
		{name: "no voter goes before its successor votes", leader: "a1", voters: "a1 b1 c2", nonvoters: "c1", unfit: "c2"},
		{name: "an abandoned copy goes", leader: "a1", voters: "a1 b1 c1", nonvoters: "d1", unfit: "b1", want: "d1"},
		{name: "the voter goes that shares a zone", leader: "a1", voters: "a1 b2 c1 c2", want: "c2"},
		{name: "one that can't store goes first", leader: "a1", voters: "a1 a2 c1 d1", unfit: "d1", want: "d1"},
		{name: "the leader stays in a tie", leader: "d1", voters: "a1 b1 d1 e1", want: "e1"},
		{name: "the leader has to hand over", leader: "a2", voters: "a1 a2 b1 d1"},
		{name: "a healthy one stays for one that has failed", leader: "a1", voters: "a1 b1 c1 d1", unfit: "b1"},
		{name: "unless one was just promoted", leader: "a1", voters: "a1 b1 c1 d1", unfit: "b1", promoted: true, want: "d1"},
		{name: "or it is leaving", leader: "a1", voters: "a1 b1 c1 d1", unfit: "b1", leaving: "d1", want: "d1"},
	} {
		r := roster{
			self: member.ID(tt.leader), voters: ids(tt.voters), nonvoters: ids(tt.nonvoters), goal: ids("a1 b1 c1"),
			placement: catalogfsm.Placement{Zones: map[string]string{}, Leaving: strings.Fields(tt.leaving)},
			canStore:  func(id member.ID) bool { return !slices.Contains(ids(tt.unfit), id) },
		}
		for _, id := range r.voters {
			r.placement.Zones[string(id)] = string(id[:1])
		}
		testutil.Equal(t, tt.name, r.nextToGo(tt.promoted), tt.want)
	}
}
