package check

import (
	"cmp"
	"slices"
)

// inLogOrder returns the operations of each shard whose answer names a place, sorted by that place. They include
// those that it has inherited.
func (c *checker) inLogOrder() map[uint32][]*Op {
	byShard := map[uint32][]*Op{}
	for _, op := range c.History.Ops {
		if op.placed() && !op.Stale {
			byShard[op.Answer.Commit.Shard] = append(byShard[op.Answer.Commit.Shard], op)
		}
	}
	for id, ops := range byShard {
		for _, op := range c.History.Ops {
			if op.placed() && !op.Stale && op.position().shard != id && c.inherits(id, op.position()) {
				ops = append(ops, op)
			}
		}
		byShard[id] = ops
		slices.SortFunc(ops, func(a, b *Op) int {
			x, y := a.position(), b.position()
			return cmp.Or(cmp.Compare(x.index, y.index), cmp.Compare(x.offset, y.offset), cmp.Compare(a.Call, b.Call))
		})
	}
	return byShard
}

// checkOrder checks the places in the answers. It needs only the forks from the logs.
func (c *checker) checkOrder() {
	for _, ops := range c.inLogOrder() {
		c.checkDistinct(ops)
		c.checkRealTime(ops)
		c.checkClusterTime(ops)
	}
}

// checkDistinct finds different requests with the same place.
func (c *checker) checkDistinct(ops []*Op) {
	var last *Op // the last one that is not a duplicate
	for _, op := range ops {
		if op.Answer.Duplicate {
			continue
		}
		if last != nil && last.position() == op.position() {
			c.add(OnePlaceTwice, "%s and %s were both told %s", last, op, op.position())
		}
		last = op
	}
}

// checkRealTime checks that if an operation returned before another one was called, it comes first in the log.
// A duplicate can have a place from long before its call.
func (c *checker) checkRealTime(ops []*Op) {
	var latest *Op // the operation with the latest call so far
	for _, op := range ops {
		if latest != nil && op.Return < latest.Call {
			c.add(OrderInverted, "%s returned before %s was called, but is at %s, after %s",
				op, latest, op.position(), latest.position())
		}
		if !op.Answer.Duplicate && (latest == nil || op.Call > latest.Call) {
			latest = op
		}
	}
}

// checkClusterTime checks that cluster time never goes back, and never runs faster than the recorder's clock. With t
// as the cluster time, for all operations i before j:
//
//	t[j] - t[i] <= return[j] - call[i] + slack
//
// So it is enough to check the i with the lowest t[i] - call[i].
func (c *checker) checkClusterTime(ops []*Op) {
	var highest uint64
	var least *Op
	ahead := func(op *Op) int64 { return int64(op.Answer.Commit.TimeNS) - op.Call }
	for _, op := range ops {
		now := op.Answer.Commit.TimeNS
		if now < highest {
			c.add(TimeWentBack, "%s has the cluster time %d ns, but an earlier one in the log has %d", op, now, highest)
		}
		highest = max(highest, now)
		if least != nil {
			if excess := int64(now) - op.Return - ahead(least); excess > int64(c.Slack) {
				c.add(TimeRanAhead, "from %s to %s, %d ns of cluster time passed, %d ns more than the recorder saw",
					least, op, now-least.Answer.Commit.TimeNS, excess)
			}
		}
		if !op.Answer.Duplicate && (least == nil || ahead(op) < ahead(least)) {
			least = op
		}
	}
}
