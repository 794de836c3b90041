package raftnode

import (
	"context"
	"fmt"
	"time"

	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/raftnode/clustertime"
)

// maxClockOffset is more than the error of the measurement, which is half the time that a peer's status took.
// RlstoreClockWrong in deploy/prometheus/alerts.yaml has the same value.
const maxClockOffset = 2 * time.Second

func (n *Node) timeOfDay() clustertime.TimeOfDay {
	catalog, err := n.groups.Catalog()
	if err != nil {
		return clustertime.TimeOfDay{Estimate: n.cfg.WallClock()}
	}
	return catalog.TimeOfDay(n.cfg.WallClock())
}

// EstimatedTime returns this node's time of day, corrected by a majority of the clocks if there is one.
func (n *Node) EstimatedTime() time.Time { return time.Unix(0, n.timeOfDay().Estimate) }

// PassedTime returns a time that a majority of the clocks has reached, or the Unix epoch if too few are known.
func (n *Node) PassedTime() time.Time { return time.Unix(0, n.timeOfDay().Passed) }

// AgreedTime returns a time of day that a majority of the clocks confirms. Its error is an *api.Problem.
func (n *Node) AgreedTime(ctx context.Context) (time.Time, error) {
	catalog, err := n.groups.Catalog()
	if err != nil {
		return time.Time{}, err
	}
	now, err := catalog.AwaitAgreedTime(ctx)
	return time.Unix(0, now), err
}

// clockOffset returns how far this node's wall clock is ahead of those of most nodes.
func (n *Node) clockOffset() time.Duration {
	catalog, err := n.groups.Catalog()
	if err != nil {
		return 0
	}
	return catalog.ClockOffset()
}

// clockWarning returns "" unless this node's wall clock is wrong, or may be.
func (n *Node) clockWarning() string {
	const advice = "; check the time synchronization on all of them"
	now, offset := n.timeOfDay(), n.clockOffset()
	switch {
	case offset > maxClockOffset:
		return fmt.Sprintf("its clock is %v ahead of those of most nodes%s", offset.Round(time.Second), advice)
	case offset < -maxClockOffset:
		return fmt.Sprintf("its clock is %v behind those of most nodes%s", -offset.Round(time.Second), advice)
	case clustertime.IsUnset(now.Estimate):
		return "its clock shows a date before 1990, so the cluster ignores it; check its time synchronization"
	case now.Passed != 0 && !now.IsAgreed:
		return "the clocks of the reachable nodes disagree, so overrides with until may end late" + advice
	}
	return ""
}

// watchClock logs each time that this node's clock has become wrong or the cluster's has jumped, until ctx ends.
func (n *Node) watchClock(ctx context.Context) {
	wasWrong := false
	poll.Every(ctx, time.Second, func(context.Context) {
		warning := n.clockWarning()
		if warning != "" && !wasWrong {
			n.logger.Warn("this node may have the wrong time: " + warning)
		}
		wasWrong = warning != ""
		if jump := n.jumps.Observe(n.timeOfDay(), n.clock.Now()); jump != "" {
			n.logger.Warn(jump)
		}
	})
}
