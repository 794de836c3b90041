package group

import (
	"time"

	"github.com/rlstore/rlstore/internal/cluster/leader"
	"github.com/rlstore/rlstore/raftnode/coalescer"
	"github.com/rlstore/rlstore/raftnode/replica"
)

// Submit proposes p to a shard. If this node is not the shard's leader, p is completed at once
// as not applied.
func (gs *Groups) Submit(shard uint32, p coalescer.Proposal) {
	gs.submitted.Add(1)
	if s := gs.Shard(shard); s != nil {
		s.coalescer.Submit(p)
	} else if p.Claim() {
		p.Done(nil, replica.NotLeader(shard))
	}
}

// QueueLength returns how many operations are waiting to be written to a shard's log.
func (gs *Groups) QueueLength(shard uint32) int {
	s := gs.Shard(shard)
	if s == nil {
		return 0
	}
	_, ops, _ := s.coalescer.QueueSize()
	return ops
}

// Leader returns the node to which a shard's takes should go.
func (gs *Groups) Leader(shard uint32) leader.Info {
	next := gs.cfg.Peers.NextLeader(shard) // first, so that no news can fall between the two
	info := gs.readyLeader(shard)
	info.Next = next
	return info
}

func (gs *Groups) readyLeader(shard uint32) leader.Info {
	s := gs.Shard(shard)
	if s == nil || s.isCutOffByMove() {
		id, silentFor := gs.cfg.Peers.ServingLeader(shard)
		if m, known := gs.cfg.Peers.Member(id); known {
			return leader.Info{MemberID: string(id), HTTP: m.HTTP, Known: true}
		}
		return leader.Info{LeaderlessFor: silentFor}
	}
	id := s.findLeader()
	local := id == s.self
	ready := s.Serving()
	if !local {
		// Raft can take three times as long to give up on an unresponsive leader. Takes sent there would time out.
		isHeard := time.Since(s.Replica.LastContact()) <= s.cfg.ElectionTimeout
		ready = isHeard || !s.getsHeartbeats() || id == s.newerLeader()
	}
	m, known := s.peers.Member(id)
	if !known || !ready {
		return leader.Info{LeaderlessFor: s.Replica.LeaderlessFor()}
	}
	return leader.Info{MemberID: string(id), HTTP: m.HTTP, Local: local, Known: true}
}
