package limiter

import (
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func TestResultsAreInRequestOrderAcrossShards(t *testing.T) {
	c := newFakeCluster(t)
	var ops []namedOp
	for i := range 300 {
		ops = append(ops, take([]string{"api", "two", "small"}[i%3], keyIn(uint32(i%3)+1, i%50)))
	}
	a := c.n2.run(ops...)
	if len(a.results) != len(ops) || len(a.Sets) != 3 {
		t.Fatalf("got %d results and %d sets, want %d and 3", len(a.results), len(a.Sets), len(ops))
	}
	for i, res := range a.results {
		testutil.Equal(t, "status", res.Status, wire.StatusAllowed)
		testutil.Equal(t, "has its own commit", res.OwnCommit, true)
		commit := api.Commit{Shard: uint32(i%3) + 1, Index: 2, Offset: uint32(i / 3), TimeNS: timestamp}
		testutil.Equal(t, "commit", res.Commit, commit)
		testutil.Equal(t, "policy", a.Sets[res.SetIndex].Policy, ops[i].policy)
	}
	c.wantCounts(3, 2)
}

func TestSessionBatchWithInvalidOperationIsAppliedOnce(t *testing.T) {
	c := newFakeCluster(t)
	b := inSession(batchOf(take("api", k1), take("nope", k1), take("api", k1)), 1)
	c.n2.ask(b).want("allowed 99, unknown-policy, allowed 98")
	c.n2.ask(b).want("allowed 99 again, unknown-policy again, allowed 98 again")
	// A different batch must not reuse the sequence number.
	c.n2.ask(inSession(batchOf(take("api", k1)), 1)).want("failed: outcome-unknown")
}

// The first node has seen the request id with another key, the second has not.
func TestSessionBatchCanBeRetriedThroughAnotherNode(t *testing.T) {
	c := newFakeCluster(t)
	c.n1.run(take("api", k1).id("x")).want("allowed 99")
	b := inSession(batchOf(take("api", k2).id("x"), take("api", k2)), 1)
	c.n1.ask(b).want("allowed 99, allowed 98")
	c.n2.ask(b).want("allowed 99 again, allowed 98 again")
}

func TestForwardedBatchIsCheckedAndNeverForwardedAgain(t *testing.T) {
	good := take("api", k1)
	inline := &wire.Batch{Policies: []wire.PolicyRef{{Inline: []byte(`[{"name":"x","rate":5,"per":"1s"}]`)}}}
	inline.Add(good.Op)
	for _, tc := range []struct {
		name, node string
		batch      *wire.Batch
		want       string
	}{
		{"valid", "n1", batchOf(good, good), "allowed 99, allowed 98"},
		{"not from memory", "n1", batchOf(take("soft", k1)), "allowed 99"},
		{"not the leader", "n2", batchOf(good), "failed: not-leader"},
		{"another shard's key", "n1", batchOf(good, take("api", k2)), "failed: not-leader"},
		{"another shard's keys only", "n1", batchOf(take("api", k2)), "failed: not-leader"},
		{"malformed", "n1", &wire.Batch{N: 1}, "failed: invalid-request"},
		{"a bad key", "n1", batchOf(good, take("api", "")), "allowed 99, invalid-request"},
		{"only a bad key", "n1", batchOf(take("api", "")), "invalid-request"},
		{"an unknown policy", "n1", batchOf(good, take("nope", "k")), "allowed 99, unknown-policy"},
		{"a cost over the burst", "n1", batchOf(good.cost(101)), "cost-exceeds-burst"},
		{"atomic with a bad key", "n1", atomically(batchOf(good, take("api", ""))), "failed: invalid-request"},
		{"inline limits that are not allowed", "n1", inline, "invalid-request"},
	} {
		runInBubble(t, tc.name, func(t *testing.T, c *fakeCluster) {
			n := c.nodes[tc.node]
			n.resolver.allowInline = false
			c.setLeader(2, "n1") // so that only n1's own check keeps shard 2's keys out of this batch
			c.decode(n.DoForwarded(t.Context(), 1, wire.AppendBatch(nil, tc.batch))).want(tc.want)
			testutil.Equal(t, "hops", c.forwards, 0)
		})
	}
}

func TestTakesOfDisabledPoliciesSkipTheLog(t *testing.T) {
	c := newFakeCluster(t)
	c.putPolicy("off", "{limits: [{rate: 3, per: 1s}], enforcement: off}")
	wantInLog := func(a answer, want ...bool) {
		t.Helper()
		var got []bool
		for _, res := range a.results {
			got = append(got, res.Commit.Index > 0)
		}
		wantList(t, "has a commit", got, want...)
	}
	a := c.n1.run(take("api", k1), take("off", k1), take("api", k1).cost(2), peek("off", k1))
	wantInLog(a.want("allowed 99, allowed 3 by off, allowed 97, state 3 by off"), true, false, true, true)

	// Atomic batches and those of sessions go to the log whole, unless all their policies are off.
	wantInLog(c.n1.ask(atomically(batchOf(take("api", k1), take("off", k1)))), true, true)
	wantInLog(c.n1.ask(inSession(batchOf(take("api", k1), take("off", k1)), 1)), true, true)
	wantInLog(c.n1.ask(inSession(batchOf(take("off", k1)), 2)), false)
}
