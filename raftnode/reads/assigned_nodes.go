package reads

import (
	"context"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// assignedNodeOrder says which other node a read tries first.
type assignedNodeOrder int

const (
	leaderFirst assignedNodeOrder = iota // it has the newest state
	leaderLast                           // a long read would delay its takes
	leaderOnly                           // no other replica will do, not even this node's
)

// readable returns this node's replica of a shard, unless it has yet to arrive.
func (r *Reader) readable(id uint32) (Shard, error) {
	s, ok := r.cfg.Groups.Shard(id)
	arriving := ok && r.CatalogView().HasGrown() && !s.Replica.IsVoter()
	if !ok || arriving {
		return Shard{}, api.NewProblem(api.NoLeader, "no node that holds shard %d is responding; see 'rlstore status'", id)
	}
	return s, nil
}

// otherAssignedNodes returns the other nodes that respond and may have a shard.
func (r *Reader) otherAssignedNodes(id uint32, order assignedNodeOrder) (list []member.Member) {
	view := r.CatalogView()
	if !view.HasGrown() && order != leaderOnly {
		return nil
	}
	leader := r.cfg.Groups.FindLeader(id)
	for _, m := range r.cfg.Peers.Others() {
		if r.cfg.Peers.IsSilent(m.ID) {
			continue
		}
		status, _ := r.cfg.Peers.Status(m.ID)
		_, hasReplica := status.Replica(id)
		if m.ID == leader {
			list = slices.Insert(list, 0, m)
		} else if order != leaderOnly && (hasReplica || view.Holds(string(m.ID), id)) {
			list = append(list, m)
		}
	}
	if order == leaderLast {
		slices.Reverse(list)
	}
	return list
}

// tryAssignedNodes reads from this node's replica or from the other assigned nodes, until one succeeds. A replica that
// is leaving this node comes last. If all fail, tryAssignedNodes returns the last error.
func (r *Reader) tryAssignedNodes(id uint32, order assignedNodeOrder, local func(Shard) error, remote func(member.Member) error) error {
	s, err := r.readable(id)
	isHere := err == nil
	leaving := isHere && s.Replica.IsLeaving()
	if isHere && !leaving {
		err = local(s)
		if err == nil {
			return nil
		}
	}
	for _, m := range r.otherAssignedNodes(id, order) {
		err = remote(m)
		if err == nil {
			return nil
		}
		err = readProblem(id, m, err)
	}
	if leaving {
		return local(s)
	}
	return err
}

// readProblem turns the error of a call into a problem. A read changes nothing, so its outcome is never unknown.
func readProblem(shard uint32, from member.Member, err error) error {
	if p, ok := err.(*api.Problem); ok && p.Outcome != api.Unknown {
		return p
	}
	return api.NewProblem(api.NoLeader, "could not read shard %d from node %s; try again: %v", shard, from.ID.NodeID(), err)
}

func (r *Reader) errNotCurrent(s Shard) error {
	return api.NewProblem(api.NoLeader, "%s is being split, or node %s has yet to catch up with it; try again",
		s, r.cfg.Self.NodeID())
}

// retry repeats a read for some time, if a move or a split may be in its way.
func (r *Reader) retry(ctx context.Context, wait time.Duration, read func(*catalogfsm.View) error) error {
	err := read(r.CatalogView())
	if err == nil || !r.CatalogView().HasGrown() {
		return err
	}
	poll.Within(ctx, rpc.TimeWithin(ctx, wait), 20*time.Millisecond, func() bool {
		err = read(r.CatalogView())
		return err == nil || !api.AsProblem(err).Retryable
	})
	return err
}
