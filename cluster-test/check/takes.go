package check

import (
	"fmt"
	"time"

	"github.com/rlstore/rlstore/cluster-test/oracle"
)

// Takes checks a history without the logs, and still compares every answer with the oracle's. The history must have
// only takes, all with an answer from the cluster, and one edit that created each policy. slack is [Input.Slack].
func Takes(h *History, slack time.Duration) Violations {
	c := newChecker(Input{History: h, Slack: slack})
	if !c.index() {
		return c.Violations
	}
	if len(c.byPlace) != len(h.Ops) {
		c.add(MalformedHistory, "%d takes have only %d places in the logs", len(h.Ops), len(c.byPlace))
	}
	c.checkOrder()
	for _, e := range h.Edits {
		c.catalog.AddRevision(e.Policy)
	}
	c.checkOneShardPerKey()
	buckets := oracle.Buckets{}
	for _, ops := range c.inLogOrder() {
		for _, op := range ops {
			if diff := c.diffTake(op, buckets); diff != "" {
				c.add(WrongAnswer, "%s: %s", op, diff)
			}
		}
	}
	return c.Violations
}

// diffTake applies op to its bucket, and returns how its answer differs from the oracle's, or "".
func (c *checker) diffTake(op *Op, buckets oracle.Buckets) string {
	set, now := c.setOf(op), op.Answer.Commit.TimeNS
	if set == nil {
		return fmt.Sprintf("policy_revision is %d, which never existed", op.Answer.Revision)
	}
	want := buckets.Take(set, op.Key, op.cost(), now)
	if want == nil {
		return "it was answered, want an error"
	}
	return op.Answer.Diff(want, now, false)
}
