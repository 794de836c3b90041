package raftnode

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/raftnode/clustertime"
)

// The clock of n1 is 18 days ahead.
func TestALeaderWithAWrongClockDoesNotChangeTheTimeOfDay(t *testing.T) {
	t.Parallel()
	c := newCluster(t)
	c.wall = func(i int) clustertime.Clock {
		if i == 0 {
			return func() int64 { return clustertime.WallClock() + int64(18*24*time.Hour) }
		}
		return clustertime.WallClock
	}
	c.start(3, joinAll)
	for _, to := range []int{0, 1} {
		mustSucceed(t, func() error {
			_, err := c.nodes[0].Transfer(requestContext(t), 1, c.nodes[to].Name(), false)
			return err
		})
		c.mustTake(1) // after the new leader has checked the time
		for _, n := range c.nodes {
			testutil.Eventually(t, "the shard has the time of the majority", func() bool {
				s := n.groups().shard(1).buckets.Stats()
				off := time.Duration(int64(s.Stamp) + s.WallOffset - time.Now().UnixNano())
				return off.Abs() < time.Hour
			})
		}
	}
}
