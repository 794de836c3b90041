package check

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"
)

// Takes checks a history without the logs, and still compares every answer with the oracle's. The history must have
// only takes, all with an answer from the store, and one edit that created each policy. slack is [Input.Slack].
func Takes(h *History, slack time.Duration) *Report {
	c := newChecker(Input{History: h, Slack: slack})
	c.index()
	c.checkOrder()
	c.checkEdits()
	places := slices.SortedFunc(maps.Keys(c.byPlace), func(a, b commitKey) int {
		return cmp.Or(cmp.Compare(a.shard, b.shard), cmp.Compare(a.index, b.index), cmp.Compare(a.offset, b.offset))
	})
	if len(places) != len(h.Ops) {
		c.report.add(MalformedHistory, "%d takes have only %d places in the logs", len(h.Ops), len(places))
	}
	buckets := map[bucketName]*bucket{}
	for _, place := range places {
		at := c.byPlace[place][0]
		if diff := c.replayTake(&h.Ops[at], buckets); diff != "" {
			c.report.add(WrongAnswer, "%s: %s", h.Ops[at].describe(at), diff)
		}
	}
	return c.report
}

// replayTake applies op to its bucket, and returns how its answer differs from the oracle's, or "". It doesn't know
// the time of day, so it can't replay fixed windows.
func (c *checker) replayTake(op *Op, buckets map[bucketName]*bucket) string {
	set := c.numbersOf(op.Policy, op.Key, op.Answer.Revision)
	if set == nil {
		return fmt.Sprintf("policy_revision is %d, which never existed", op.Answer.Revision)
	}
	name, now := set.bucket(op.Key), op.Answer.Commit.TimeNS
	buckets[name] = possible(buckets[name], set, instant{now: now})[0]
	out, _ := decide(&logOp{kind: Take, set: set, key: op.Key, cost: op.cost()}, buckets[name], nil)
	if out.answer == nil {
		return fmt.Sprint("it was answered, want ", out.code)
	}
	return op.Answer.differs(out.answer, now, false)
}
