package raftnode

import (
	"context"
	"fmt"
	"time"

	"github.com/rlstore/rlstore/internal/util/poll"
)

// maxClockOffset is more than the error of the measurement, which is half the time that a peer's status took.
// RlstoreClockWrong in deploy/prometheus/alerts.yaml has the same value.
const maxClockOffset = 2 * time.Second

// clockOffset returns how far this node's wall clock is ahead of those of most nodes.
func (n *Node) clockOffset() time.Duration {
	catalog, err := n.groups.Catalog()
	if err != nil {
		return 0
	}
	return catalog.ClockOffset()
}

// clockWarning returns "" unless this node's wall clock is wrong.
func (n *Node) clockWarning() string {
	offset, direction := n.clockOffset(), "ahead of"
	if offset.Abs() <= maxClockOffset {
		return ""
	}
	if offset < 0 {
		direction = "behind"
	}
	return fmt.Sprintf("its clock is %v %s those of most nodes; check the time synchronization on all of them",
		offset.Abs().Round(time.Second), direction)
}

// watchClock logs each time that this node's clock has become wrong, until ctx ends.
func (n *Node) watchClock(ctx context.Context) {
	wasWrong := false
	poll.Every(ctx, time.Second, func(context.Context) {
		warning := n.clockWarning()
		if warning != "" && !wasWrong {
			n.logger.Warn("this node has the wrong time: " + warning)
		}
		wasWrong = warning != ""
	})
}
