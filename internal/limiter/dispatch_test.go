package limiter

import "testing"

func TestRefusedAtomicBatchIsAnError(t *testing.T) {
	c := newFakeCluster(t)
	c.injectFaults(1, refusedByMachine, refusedByMachine)
	c.n2.ask(atomically(batchOf(take("api", k1), take("api", k1)))).want("failed: request-id-reused")
	c.n2.run(take("api", k1), take("api", k1)).want("request-id-reused, request-id-reused")
}

func TestFailedShardFailsOnlyItsOwnTakes(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.setLeader(2, "")
		c.injectFaults(3, claimedForever)
		c.n3.run(take("api", k1), take("api", k2), take("api", k3), take("api", k2)).
			want("allowed 99, no-leader, outcome-unknown, no-leader")
	})
}

func TestChargedTakeIsNotReportedAsFailed(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.injectFaults(2, refusedOverloaded)
		b := batchOf(take("soft", k1), take("api", k2))
		c.n1.ask(b).want("allowed 99 by soft, overloaded")
		c.n1.askWith(t.Context(), b, Options{NoForward: true}).want("allowed 98 by soft, not-leader")
	})
}
