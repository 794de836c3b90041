package group

import (
	"time"

	"github.com/rlstore/rlstore/raftnode/clustertime"
)

// TimeOfDay returns the reading of this node's wall clock, unless most members disagree with it. Then it returns theirs.
func (g *Group) TimeOfDay(own int64) int64 {
	clocks, members := g.memberClocks()
	if agreed := clustertime.MajorityTime(own, clocks, members); time.Duration(agreed-own).Abs() > clockTolerance {
		return agreed
	}
	return own
}

// ClockOffset returns how far this node's wall clock is ahead of those of most voters. It is 0 unless more than half of
// them are on the same side of it.
func (g *Group) ClockOffset() time.Duration {
	clocks, members := g.memberClocks()
	own := g.cfg.WallClock()
	return time.Duration(own - clustertime.MajorityTime(own, clocks, members))
}

// memberClocks returns the wall clocks of the voters that have answered, and the number of all voters.
func (g *Group) memberClocks() (clocks []int64, members int) {
	now, voters := g.cfg.SteadyClock.Now(), g.Replica.Voters()
	for _, id := range voters {
		if id == g.self {
			clocks = append(clocks, g.cfg.WallClock())
		} else if peer, ok := g.peers.Status(id); ok {
			clocks = append(clocks, now+peer.WallOffset)
		}
	}
	return clocks, len(voters)
}
