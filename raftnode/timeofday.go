package raftnode

import (
	"time"

	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/raftnode/clustertime"
)

const (
	// timeOfDayEvery is how often the leader of a shard compares the shard's time of day
	// with the members' clocks. It also does so when it starts to lead.
	timeOfDayEvery = 10 * time.Second
	// clockTolerance is how far off the time of day may be. The measurement of a peer's clock can itself
	// be off by half a second.
	clockTolerance = time.Second
)

// correctTimeOfDay proposes an entry that sets a shard's time of day, unless the members'
// clocks agree with it. There is no need to wait for the entry, because later takes come after
// it in the log.
func (s *shard) correctTimeOfDay() {
	now := s.state.steady.Now()
	var clocks []int64
	voters := s.Voters()
	members := len(voters)
	for _, id := range voters {
		if id == s.NodeID {
			clocks = append(clocks, s.state.cfg.WallClock())
		} else if peer, ok := s.state.peers.Status(id); ok {
			clocks = append(clocks, now+peer.ClockAhead)
		}
	}
	offset, stamp := s.buckets.Stats().WallOffset, s.Time.Now()
	if offset == 0 { // never set, so any clock is better than none
		members = len(clocks)
	}
	current := int64(stamp) + offset
	agreed := clustertime.Agree(current, clocks, members)
	if time.Duration(agreed-current).Abs() > clockTolerance {
		s.Logger.Info("setting the shard's time of day", "to", time.Unix(0, agreed).UTC())
		s.Propose(fsm.EncodeClock(stamp, agreed))
	}
}
