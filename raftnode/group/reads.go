package group

import (
	"context"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// This file finds a replica for reads that don't go through the log. Other nodes are only asked in a cluster that has
// grown, so they all know the calls.

// holderOrder says which other node a read tries first.
type holderOrder bool

const (
	leaderFirst holderOrder = true  // it has the newest state
	leaderLast  holderOrder = false // a long read would delay its takes
)

// readable returns this node's replica of a shard, unless it has yet to arrive.
func (gs *Groups) readable(id uint32) (*Shard, error) {
	if s := gs.Shard(id); s != nil && (!s.catalogView().HasGrown() || s.Replica.IsVoter(s.self)) {
		return s, nil
	}
	return nil, api.NewProblem(api.NoLeader, "no node that holds shard %d is responding; see 'rlstore status'", id)
}

// otherHolders returns the other nodes that respond and may have a shard.
func (gs *Groups) otherHolders(id uint32, order holderOrder) (list []member.Member) {
	view := gs.cfg.CatalogMachine.View()
	if !view.HasGrown() {
		return nil
	}
	leader := gs.findLeader(id)
	for _, m := range gs.cfg.Peers.Others() {
		status, _ := gs.cfg.Peers.Status(m.ID)
		switch _, has := status.Replica(id); {
		case gs.cfg.Peers.IsSilent(m.ID):
		case m.ID == leader:
			list = slices.Insert(list, 0, m)
		case has || view.Holds(string(m.ID), id):
			list = append(list, m)
		}
	}
	if order == leaderLast {
		slices.Reverse(list)
	}
	return list
}

// tryHolders reads from this node's replica or from the other holders, until one succeeds.
func (gs *Groups) tryHolders(id uint32, order holderOrder, local func(*Shard) error,
	remote func(member.Member) error) error {
	s, err := gs.readable(id)
	leaving := s != nil && !s.isWanted() && !s.Serving() // it may not know that it no longer gets entries
	if s != nil && !leaving {
		if err = local(s); err == nil {
			return nil
		}
	}
	for _, m := range gs.otherHolders(id, order) {
		if err = remote(m); err == nil {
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
	return api.NewProblem(api.NoLeader, "could not read shard %d from node %s; try again: %v", shard, from.ID.Name(), err)
}

// retryRead repeats a read for some time, if a move or a split may be in its way.
func (gs *Groups) retryRead(ctx context.Context, wait time.Duration, read func(*catalogfsm.View) error) (err error) {
	view := gs.cfg.CatalogMachine.View
	if err = read(view()); err != nil && view().HasGrown() {
		poll.Within(ctx, rpc.TimeWithin(ctx, wait), 20*time.Millisecond, func() bool {
			err = read(view())
			return err == nil || !api.AsProblem(err).Retryable
		})
	}
	return err
}

// policyMemoryTimeout is short, because a status must not wait for a node that has just failed.
const policyMemoryTimeout = 500 * time.Millisecond

// PolicyMemory adds up [fsm.Machine.PolicyMemory] of one replica of each shard. It leaves out the shards that are down.
func (gs *Groups) PolicyMemory(ctx context.Context) map[string]int {
	byShard := make([]map[string]int, gs.Count())
	var asking errgroup.Group
	for id := uint32(1); int(id) < len(byShard); id++ {
		asking.Go(func() error {
			return gs.tryHolders(id, leaderFirst, func(s *Shard) error {
				byShard[id] = s.Machine.PolicyMemory()
				return nil
			}, func(m member.Member) error {
				ctx, cancel := context.WithTimeout(ctx, policyMemoryTimeout)
				defer cancel()
				return rpc.Call(ctx, gs.cfg.Port, m, rpc.MethodPolicyMemory, rpc.GroupCall[struct{}]{Group: id}, &byShard[id])
			})
		})
	}
	_ = asking.Wait()
	total := map[string]int{}
	for _, memory := range byShard {
		for name, bytes := range memory {
			total[name] += bytes
		}
	}
	return total
}

func (s *Shard) policyMemory(context.Context, struct{}) (map[string]int, error) {
	return s.Machine.PolicyMemory(), nil
}
