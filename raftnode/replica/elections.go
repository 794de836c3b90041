package replica

import (
	"context"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/raftnode/member"
)

// NoTimeout is an election timeout that is too long to ever expire.
const NoTimeout = 10_000 * time.Hour

// electSoonerFor is the number of election timeouts after which a group returns to its
// normal timeouts, even if it still has no leader.
const electSoonerFor = 10

// ElectSooner reacts to a node whose process has exited. If that node is the leader, ElectSooner halves the election
// timeouts until the group has a leader in another term. It blocks until then.
func (r *Replica) ElectSooner(ctx context.Context, dead member.ID) {
	term := r.Term() // read this first, or it could be the term of the next leader
	if r.Leader() != dead || r.deadLeaderTerm.Swap(term) == term {
		return
	}
	r.cfg.Logger.Info("the leader's process has exited", "leader", dead)
	timeout := r.cfg.ElectionTimeout
	r.swapTimeouts(timeout, timeout/2)
	defer r.swapTimeouts(timeout/2, timeout)
	poll.Within(ctx, electSoonerFor*timeout, timeout/10, func() bool { return r.Leader() != "" && r.Term() != term })
}

// Campaign stands for election at once, unless there is a leader.
func (r *Replica) Campaign() {
	if r.Leader() == "" {
		r.transport.deliver(raft.RPC{
			Command:  &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}},
			RespChan: make(chan raft.RPCResponse, 1),
		})
	}
}

// AllowElections lets a repaired replica stand for election.
func (r *Replica) AllowElections() { r.swapTimeouts(NoTimeout, r.cfg.ElectionTimeout) }

// StopElections keeps the replica from asking for votes.
func (r *Replica) StopElections() {
	if r.IsLeader() {
		return // it needs the timeout for its heartbeats, and hands over soon
	}
	err := r.reload(func(rc *raft.ReloadableConfig) { rc.HeartbeatTimeout, rc.ElectionTimeout = NoTimeout, NoTimeout })
	if err != nil {
		r.cfg.Logger.Warn("this removed node is still requesting votes", "error", err)
	}
}

// Timeouts returns how long the replica now waits for its leader, and for the result of an election.
// Only tests need it.
func (r *Replica) Timeouts() (heartbeat, election time.Duration) {
	rc := r.raft.ReloadableConfig()
	return rc.HeartbeatTimeout, rc.ElectionTimeout
}

// swapTimeouts is a compare-and-swap of the election timeouts.
func (r *Replica) swapTimeouts(from, to time.Duration) {
	err := r.reload(func(rc *raft.ReloadableConfig) {
		if rc.HeartbeatTimeout == from {
			rc.HeartbeatTimeout, rc.ElectionTimeout = to, to
		}
	})
	if err != nil {
		r.cfg.Logger.Warn("could not change the election timeouts", "timeout", to, "error", err)
	}
}

// reload changes settings of the library while it runs.
func (r *Replica) reload(change func(*raft.ReloadableConfig)) error {
	r.reloadMu.Lock()
	defer r.reloadMu.Unlock()
	was := r.raft.ReloadableConfig()
	rc := was
	change(&rc)
	if rc == was {
		return nil
	}
	return r.raft.ReloadConfig(rc)
}
