package raftnode

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/poll"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/mesh"
	"github.com/rlstore/rlstore/raftnode/peers"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// How a node joins a running cluster. It asks all members every second. The leader of the catalog
// adds it if all nodes that can connect are trusted, see Config.AutoApprove. Otherwise the node has
// no data and no vote until an operator approves it, which is a call of AddMember. Once it is in the
// group of the catalog, the leaders of the other groups add it, too. Each leader adds it without a
// vote, and gives it a vote when it has caught up with all groups.

// joinGroups asks the other members to add this node to their groups. It returns true if there is
// nothing to ask for: the node is a voter in all groups, or was removed.
func (n *Node) joinGroups(ctx context.Context) bool {
	isVoter := func(g *group) bool { return slices.Contains(g.Voters(), n.self.ID) }
	if n.Removed() || !slices.ContainsFunc(n.groupList(), func(g *group) bool { return !isVoter(g) }) {
		return true
	}
	for _, m := range n.peers.Members() {
		if m.ID == n.self.ID {
			continue
		}
		cctx, cancel := context.WithTimeout(ctx, callTimeout)
		var members []Member
		if err := n.peers.Call(cctx, m, methodAdd, n.self, &members); err != nil {
			n.logger.Debug("could not ask to be added", "peer", m.ID, "error", err)
		}
		cancel()
		n.peers.Learn(members)
		if len(members) > 0 && !n.unapproved.Swap(true) {
			n.logger.Warn(n.approvalMessage())
		}
	}
	return false
}

// approvalMessage tells the operator how to approve this node.
func (n *Node) approvalMessage() string {
	if slices.ContainsFunc(n.peers.Members(), func(m Member) bool { return m.ID != n.self.ID && m.ID.String() == n.self.ID.String() }) {
		return fmt.Sprintf("there already is a node %s in this cluster, and the data directory of this one was empty; if this node replaces it, run 'rlstore cluster replace %[1]s'", n.self.ID)
	}
	return fmt.Sprintf("this node is waiting for approval; to let it join, run 'rlstore cluster approve %s'", n.self.ID)
}

// needsApproval reports whether an operator has to let a new node join. If there is a member with its
// name, that one may have lost its disk, or only be down.
func (g *group) needsApproval(m Member) bool {
	_, taken := g.memberNamed(m.ID.String())
	return !g.cfg.AutoApprove || taken
}

// add makes m a member without a vote of the groups that this node leads; see promote. If an
// operator has to approve m first, add returns the members, so that m can ask all of them.
func (gs groups) add(ctx context.Context, m *Member) (members []Member, err error) {
	catalog, err := gs.find(0)
	if err != nil {
		return nil, err
	}
	if !catalog.Has(m.ID) && catalog.needsApproval(*m) {
		return catalog.members(), nil
	}
	for _, g := range gs {
		if !g.leading.Load() || g.Has(m.ID) {
			continue
		}
		g.peers.Learn([]Member{*m})
		if _, err := g.addMember(ctx, *m); err != nil {
			return nil, err
		}
	}
	return nil, nil
}

// promote gives a vote to the nodes that have caught up with every group, in the groups that this
// node leads.
func (gs groups) promote(ctx context.Context) {
	for _, g := range gs {
		if !g.leading.Load() || !g.changing.TryAcquire(1) {
			continue
		}
		for _, s := range g.Servers() {
			id := disk.ID(s.ID)
			if s.Suffrage != raft.Nonvoter || !gs.isCaughtUp(id) || g.isRemoved(id) {
				continue
			}
			// Ask again, because a voter that is down makes every majority harder to reach.
			if m, ok := g.peers.Member(id); !ok {
				continue
			} else if _, err := g.peers.Ask(ctx, m); err != nil || !gs.isCaughtUp(id) {
				continue
			}
			g.Logger.Info("a new node has caught up and gets its vote", "peer", id)
			if err := replica.Await(ctx, g.Raft.AddVoter(s.ID, s.Address, 0, replica.EnqueueTimeout)); err != nil {
				g.Logger.Warn("could not give a node its vote; trying again", "peer", id, "error", err)
			}
		}
		g.changing.Release(1)
	}
}

// joinerTimeout is how long to wait for a node that may have just started.
const joinerTimeout = 3 * time.Second

// AddMember makes a node a member of every group. The node gets its vote when it has caught up
// with all groups. It must already run, with a --join that leads here. If it waits for approval, the
// addresses can be empty. AddMember's errors are *api.Problem.
func (n *Node) AddMember(ctx context.Context, name, raftAddr, httpURL string) error {
	if _, err := n.groupList().find(0); err != nil {
		return err
	}
	m := Member{Raft: raftAddr, HTTP: httpURL}
	if m == (Member{}) {
		var err error
		if m, err = awaitJoinRequest(ctx, n.peers, name); err != nil {
			if _, ok := n.groupList()[0].memberNamed(name); ok {
				return nil // it is a member already
			}
			return err
		}
	}
	if m.Raft == n.self.Raft {
		return checkNames(n.self, name, m)
	}
	m, err := awaitJoiner(ctx, n.peers, n.identity.Get().ClusterID, name, m)
	if err != nil {
		return err
	}
	return n.addMember(ctx, m)
}

// addMember adds m to every group.
func (n *Node) addMember(ctx context.Context, m Member) error {
	for _, g := range n.groupList() {
		if _, err := onLeader(ctx, g, false, methodAddTo, m, g.addMember); err != nil {
			return err
		}
	}
	waitApplied(ctx, func() bool { return n.groupList()[0].Has(m.ID) })
	n.peers.Learn([]Member{m})
	return nil
}

// awaitJoinRequest returns the node with this name that asks to join. It waits for its first question.
func awaitJoinRequest(ctx context.Context, book *peers.Book, name string) (m Member, problem error) {
	ctx, cancel := context.WithTimeout(ctx, joinerTimeout)
	defer cancel()
	_ = poll.Until(ctx, 50*time.Millisecond, func() bool {
		found := slices.DeleteFunc(book.NewNodes(), func(m Member) bool { return m.ID.String() != name })
		switch len(found) {
		case 0:
			problem = api.NewProblem(api.Conflict, "no node %s is waiting to join; start it first, with an empty data directory, and --join with the raft address of a member", name)
		case 1:
			m, problem = found[0], nil
		default:
			problem = api.NewProblem(api.Conflict, "several nodes with the id %s are waiting to join, such as %s and %s; stop all but one", name, found[0].Raft, found[1].Raft)
		}
		return problem == nil
	})
	return m, problem
}

// awaitJoiner waits until the node answers at its address with the expected name, and has found
// this cluster. It returns the node with its id.
func awaitJoiner(ctx context.Context, book *peers.Book, clusterID, name string, m Member) (joiner Member, problem error) {
	ctx, cancel := context.WithTimeout(ctx, joinerTimeout)
	defer cancel()
	_ = poll.Until(ctx, 50*time.Millisecond, func() bool {
		s, err := book.Ask(ctx, Member{Raft: m.Raft})
		var refused *mesh.RefusedError
		switch {
		case ctx.Err() != nil && problem != nil: // keep the reason of the last complete attempt
			return false
		case errors.As(err, &refused) && !refused.Retryable:
			problem = api.NewProblem(api.Conflict, "the node at %s is in another cluster", m.Raft)
			return true
		case err != nil:
			problem = api.NewProblem(api.Conflict, "no node responds at %s; start it first, with --join and the raft address of a member: %v", m.Raft, err)
			return false
		}
		if problem = checkNames(s.Member, name, m); problem != nil {
			return true
		}
		if s.ClusterID != clusterID {
			problem = api.NewProblem(api.Conflict, "the node at %s has not found this cluster yet; its --join needs the raft address of a member", m.Raft)
			return false
		}
		joiner = s.Member
		return true
	})
	return joiner, problem
}

// checkNames returns an error if a node's name or addresses differ from those of the request.
func checkNames(is Member, name string, asked Member) error {
	if is.ID.String() == name && is.Raft == asked.Raft && is.HTTP == asked.HTTP {
		return nil
	}
	return api.NewProblem(api.InvalidRequest, "the node at %s is %s with raft %s and http %s, not %s with raft %s and http %s",
		asked.Raft, is.ID, is.Raft, is.HTTP, name, asked.Raft, asked.HTTP)
}

// addMember adds a node without a vote to g, which this node leads; see promote.
func (g *group) addMember(ctx context.Context, m Member) (none struct{}, err error) {
	unlock, err := g.lockMembers(ctx)
	if err != nil {
		return none, err
	}
	defer unlock()
	if g.Has(m.ID) {
		return none, nil
	}
	if g.isRemoved(m.ID) {
		return none, removedProblem(m.ID)
	}
	if _, ok := g.memberNamed(m.ID.String()); ok {
		return none, api.NewProblem(api.Conflict, "there already is a node %s in this cluster; if it has lost its disk, run 'rlstore cluster replace %[1]s'", m.ID)
	}
	g.Logger.Info("a new node joins", "peer", m.ID, "raft", m.Raft)
	if err := g.commit(ctx, g.Raft.AddNonvoter(raft.ServerID(m.ID), raft.ServerAddress(m.Raft), 0, replica.EnqueueTimeout)); err != nil {
		return none, err
	}
	return none, nil
}
