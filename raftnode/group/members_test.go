package group

import (
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/member"
)

func TestANewMemberHasNoVoteAndANameOfItsOwn(t *testing.T) {
	t.Parallel()
	_, g := startAlone(t)
	for range 2 { // the second time changes nothing
		testutil.Must(t, g.AddMember(t.Context(), member.Member{ID: "n2#1", Raft: "n2:1"}))
	}
	wantCode(t, "the same name again", g.AddMember(t.Context(), member.Member{ID: "n2#2", Raft: "n2:2"}), api.Conflict)
	testutil.Equal(t, "the members", len(g.Members()), 2)
	testutil.Equal(t, "the voters", member.Names(g.Replica.Voters()), "n1")
}

func TestARemovalSparesTheNodeThatHasTakenOverTheName(t *testing.T) {
	t.Parallel()
	_, g := startAlone(t)
	testutil.Must(t, g.AddMember(t.Context(), member.Member{ID: "n2#new", Raft: "n2:1"}))
	testutil.Must(t, g.groups.RemoveMember(t.Context(), g.ID, "n2#old"))
	testutil.Equal(t, "the new node is a member", g.Replica.IsMember("n2#new"), true)
	testutil.Must(t, g.groups.RemoveMember(t.Context(), g.ID, "n2#new"))
	testutil.Equal(t, "the members after its own removal", len(g.Members()), 1)
}

func TestARemovedNodeCanNeitherJoinNorBeRepaired(t *testing.T) {
	t.Parallel()
	catalog, g := startAlone(t)
	_, err := catalog.Change(t.Context(), catalogfsm.Command{RemoveMember: &catalogfsm.RemoveMember{ID: "n2#1"}})
	testutil.Must(t, err)
	wantCode(t, "joining", g.AddMember(t.Context(), member.Member{ID: "n2#1", Raft: "n2:1"}), api.Conflict)
	_, err = g.demoteAsLeader(t.Context(), "n2#1")
	wantCode(t, "a repair", err, api.Conflict)
}
