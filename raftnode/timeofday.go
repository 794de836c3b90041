package raftnode

import (
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/raftnode/clustertime"
	"github.com/rlstore/rlstore/raftnode/disk"
	"github.com/rlstore/rlstore/raftnode/replica"
)

const (
	// correctEvery is how often the leader of a shard compares the shard's time of day
	// with the members' clocks. It also does so when it starts to lead.
	correctEvery = 10 * time.Second
	// clockTolerance is how wrong the time of day may be. The measured time of a peer's clock may
	// itself be wrong by half a second.
	clockTolerance = time.Second
)

// correctTimeOfDay proposes an entry that sets a shard's time of day, unless the members'
// clocks agree with it. There is no need to wait for the entry, because later takes come after
// it in the log.
func (s *shard) correctTimeOfDay() {
	now := s.steady.Now()
	var clocks []int64
	members := 0
	for _, member := range s.Servers() {
		if member.Suffrage != raft.Voter {
			continue
		}
		members++
		if id := disk.ID(member.ID); id == s.NodeID {
			clocks = append(clocks, s.cfg.WallClock())
		} else if peer, ok := s.peers.Status(id); ok {
			clocks = append(clocks, now+peer.ClockAhead)
		}
	}
	offset, stamp := s.buckets.Stats().DayOffset, s.Time.Now()
	if offset == 0 { // never set, so any clock is better than none
		members = len(clocks)
	}
	current := int64(stamp) + offset
	right := clustertime.Agree(current, clocks, members)
	if by := time.Duration(right - current); by.Abs() > clockTolerance {
		s.Logger.Info("setting the shard's time of day", "to", time.Unix(0, right).UTC())
		s.Apply(fsm.EncodeClock(stamp, right), replica.EnqueueTimeout)
	}
}
