package replica

import (
	"context"
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/raftnode/fitness"
)

// NoTimeout is an election timeout that is too long to ever expire.
const NoTimeout = 10_000 * time.Hour

// Cause says why there was an election. It is a label of a metric.
type Cause string

// The causes of elections.
const (
	LeaderExited Cause = "leader_exited"
	LeaderSilent Cause = "leader_silent"
	DiskStuck    Cause = "disk_stuck" // the leader's
	Handover     Cause = "handover"
	NewShard     Cause = "new_shard"
	Timeout      Cause = "timeout" // there was no leader to replace, as after a start
)

// Campaign stands for election at once, even if there is a leader, unless the replica must not. It reports whether it
// does.
func (r *Replica) Campaign(ctx context.Context, cause Cause) bool {
	return r.campaignIf(ctx, cause, func() bool { return true })
}

// campaignIf is like [Replica.Campaign] if isNeeded returns true. No call of another node comes between the two.
func (r *Replica) campaignIf(ctx context.Context, cause Cause, isNeeded func() bool) bool {
	return r.transport.between(ctx, func() bool {
		if r.checkStanding() != nil || r.raft.State() != raft.Follower || !isNeeded() {
			return false
		}
		r.metrics.countElection(cause)
		r.cfg.Logger.Info("starting an election", "cause", cause)
		return r.transport.deliver(raft.RPC{Command: timeoutNow(), RespChan: make(chan raft.RPCResponse, 1)})
	})
}

// timeoutNow returns the request that makes the library stand for election, without a pre-vote.
func timeoutNow() *raft.TimeoutNowRequest {
	return &raft.TimeoutNowRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}}
}

// Facts returns what the replica itself knows about its fitness.
func (r *Replica) Facts() fitness.Facts {
	timeout, _ := r.Timeouts()
	return fitness.Facts{
		UnderRepair: r.cfg.RepairState() != nil, MayHaveLostLog: r.MayHaveLostLog(), LacksVote: timeout == NoTimeout || !r.IsVoter(r.cfg.MemberID),
	}
}

// checkStanding returns why the replica must not obey [timeoutNow], or nil. The library checks nothing.
func (r *Replica) checkStanding() error {
	if f := fitness.Of(r.Facts()); !f.MayStand() {
		return errors.New("this replica " + f.Obstacle)
	}
	return nil
}

// AllowElections lets the replica stand for election again.
func (r *Replica) AllowElections() { r.setTimeouts(r.cfg.ElectionTimeout) }

// StopElections keeps the replica from asking for votes.
func (r *Replica) StopElections() {
	if r.IsLeader() {
		return // it needs the timeout for its heartbeats, and transfers leadership soon
	}
	r.setTimeouts(NoTimeout)
}

// Timeouts returns how long the replica now waits for its leader, and for the result of an election.
func (r *Replica) Timeouts() (heartbeat, election time.Duration) {
	rc := r.raft.ReloadableConfig()
	return rc.HeartbeatTimeout, rc.ElectionTimeout
}

func (r *Replica) setTimeouts(d time.Duration) {
	err := r.reload(func(rc *raft.ReloadableConfig) { rc.HeartbeatTimeout, rc.ElectionTimeout = d, d })
	if err != nil {
		r.cfg.Logger.Warn("could not change the election timeouts", "timeout", d, "error", err)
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
