package check

import (
	"cmp"
	"maps"
	"slices"
)

// checkOrder checks the places in the answers, without the logs.
func (c *checker) checkOrder() {
	byShard := map[uint32][]int{}
	for at := range c.h.Ops {
		if op := &c.h.Ops[at]; op.placed() && !op.Stale && op.malformed() == "" {
			byShard[op.Answer.Commit.Shard] = append(byShard[op.Answer.Commit.Shard], at)
		}
	}
	for _, shard := range slices.Sorted(maps.Keys(byShard)) {
		ops := byShard[shard]
		slices.SortFunc(ops, func(a, b int) int {
			x, y := &c.h.Ops[a], &c.h.Ops[b]
			return cmp.Or(
				cmp.Compare(x.Answer.Commit.Index, y.Answer.Commit.Index),
				cmp.Compare(x.Answer.Commit.Offset, y.Answer.Commit.Offset),
				cmp.Compare(x.Call, y.Call))
		})
		c.distinct(ops)
		c.realTime(ops)
		c.clusterTime(ops)
	}
	c.requestIDs()
}

// distinct finds different requests with the same place. ops are sorted by place, here and below.
func (c *checker) distinct(ops []int) {
	last := -1 // the last one that is not a duplicate
	for _, at := range ops {
		op := &c.h.Ops[at]
		if op.Answer.Duplicate {
			continue
		}
		if last >= 0 {
			a, b := c.h.Ops[last].Answer.Commit, op.Answer.Commit
			if a.Index == b.Index && a.Offset == b.Offset {
				c.report.add(OnePlaceTwice, "%s and %s were both told shard %d, index %d, offset %d",
					c.h.Ops[last].describe(last), op.describe(at), a.Shard, a.Index, a.Offset)
			}
		}
		last = at
	}
}

// realTime checks that if an operation returned before another one was called, it comes first in the log.
// A duplicate can have a place from long before its call.
func (c *checker) realTime(ops []int) {
	latest := -1 // the operation with the latest call so far
	for _, at := range ops {
		op := &c.h.Ops[at]
		if latest >= 0 && op.Return < c.h.Ops[latest].Call {
			c.report.add(OrderInverted, "%s returned before %s was called, but comes after it in shard %d: "+
				"index %d, offset %d after index %d, offset %d",
				op.describe(at), c.h.Ops[latest].describe(latest), op.Answer.Commit.Shard,
				op.Answer.Commit.Index, op.Answer.Commit.Offset, c.h.Ops[latest].Answer.Commit.Index, c.h.Ops[latest].Answer.Commit.Offset)
		}
		if !op.Answer.Duplicate && (latest < 0 || op.Call > c.h.Ops[latest].Call) {
			latest = at
		}
	}
}

// clusterTime checks that cluster time never goes back, and never runs faster than the recorder's clock. With t
// as the cluster time, for all operations i before j:
//
//	t[j] - t[i] <= return[j] - call[i] + slack
//
// So it is enough to check the i with the lowest t[i] - call[i].
func (c *checker) clusterTime(ops []int) {
	var highest uint64
	least := -1
	ahead := func(at int) int64 { return int64(c.h.Ops[at].Answer.Commit.TimeNS) - c.h.Ops[at].Call }
	for _, at := range ops {
		op := &c.h.Ops[at]
		now := op.Answer.Commit.TimeNS
		if now < highest {
			c.report.add(TimeWentBack, "%s was decided at cluster time %d ns, but an earlier one in the log at %d ns",
				op.describe(at), now, highest)
		}
		highest = max(highest, now)
		if least >= 0 {
			if excess := int64(now) - op.Return - ahead(least) - int64(c.in.Slack); excess > 0 {
				c.report.add(TimeRanAhead, "from %s to %s %d ns of cluster time passed, %d ns more than on the recorder's clock",
					c.h.Ops[least].describe(least), op.describe(at), now-c.h.Ops[least].Answer.Commit.TimeNS, excess+int64(c.in.Slack))
			}
		}
		if !op.Answer.Duplicate && (least < 0 || ahead(at) < ahead(least)) {
			least = at
		}
	}
}

// requestIDs finds request ids that were charged twice: "the same id again returns the first decision".
func (c *checker) requestIDs() {
	type id struct {
		shard uint32
		text  string
	}
	last := map[id]int{}
	decided := make([]int, 0, len(c.h.Ops))
	for at := range c.h.Ops {
		op := &c.h.Ops[at]
		if op.placed() && op.RequestID != "" && !op.Answer.Duplicate {
			decided = append(decided, at)
		}
	}
	slices.SortStableFunc(decided, func(a, b int) int {
		return cmp.Compare(c.h.Ops[a].Answer.Commit.Index, c.h.Ops[b].Answer.Commit.Index)
	})
	for _, at := range decided {
		op := &c.h.Ops[at]
		key := id{op.Answer.Commit.Shard, op.RequestID}
		if before, ok := last[key]; ok && op.Answer.Commit.TimeNS-c.h.Ops[before].Answer.Commit.TimeNS < idWindow {
			c.report.add(DoubleCharge, "%s and %s have the same request id, but neither is a duplicate",
				c.h.Ops[before].describe(before), op.describe(at))
		}
		last[key] = at
	}
}
