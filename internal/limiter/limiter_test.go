package limiter

import (
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func TestResultsAreInRequestOrderAcrossShards(t *testing.T) {
	c := newFakeCluster(t)
	var ops []namedOp
	for i := range 300 {
		p := []string{"api", "two", "small"}[i%3]
		ops = append(ops, take(p, keyIn(uint32(i*7%3)+1, i%50)))
	}
	r, all := c.nodes["n2"].mustDo(t, batchOf(ops...))
	if len(all) != len(ops) || len(r.Sets) != 3 {
		t.Fatalf("got %d results and %d sets, want %d and 3", len(all), len(r.Sets), len(ops))
	}
	next := map[uint32]uint32{}
	for i, res := range all {
		shard := uint32(i*7%3) + 1
		testutil.Equal(t, "status", res.Status, wire.StatusAllowed)
		testutil.Equal(t, "has its own commit", res.OwnCommit, true)
		testutil.Equal(t, "commit", res.Commit, api.Commit{Shard: shard, Index: 2, Offset: next[shard], TimeNS: stamp})
		next[shard]++
		if got := r.Sets[res.Set].Policy; got != ops[i].policy {
			t.Fatalf("result %d refers to policy %q; want %q", i, got, ops[i].policy)
		}
	}
	if submits, forwards := c.counts(); submits != 3 || forwards != 2 {
		t.Errorf("%d proposals, %d of them forwarded; want 3 and 2", submits, forwards)
	}
}

func TestSessionBatchWithInvalidOperationIsAppliedOnce(t *testing.T) {
	c := newFakeCluster(t)
	for try := range 2 {
		b := inSession(batchOf(take("api", keyIn(1, 0)), take("nope", keyIn(1, 1)), take("api", keyIn(1, 0))), 1)
		r, all := c.nodes["n2"].mustDo(t, b)
		if all[2].Limits[0].Remaining != 98 || all[1].Code != api.UnknownPolicy || r.Replayed != (try == 1) {
			t.Errorf("try %d: got %+v, replayed %v; want 98 tokens left, and only the retry replayed", try, all, r.Replayed)
		}
	}
	// A different batch must not reuse the sequence number.
	_, err := c.nodes["n2"].Do(t.Context(), inSession(batchOf(take("api", keyIn(1, 0))), 1), Options{})
	wantProblem(t, err, api.OutcomeUnknown)
}

// The first node has seen the request id with another key, the second has not.
func TestSessionBatchCanBeRetriedThroughAnotherNode(t *testing.T) {
	c := newFakeCluster(t)
	c.nodes["n1"].mustDo(t, batchOf(take("api", keyIn(1, 0)).id("x")))
	for _, node := range []string{"n1", "n2"} {
		b := inSession(batchOf(take("api", keyIn(2, 0)).id("x"), take("api", keyIn(2, 1))), 1)
		if r, all := c.nodes[node].mustDo(t, b); all[0].Status != wire.StatusAllowed || r.Replayed != (node == "n2") {
			t.Errorf("through %s: got %+v, replayed %v; want it allowed, and replayed only through n2", node, all, r.Replayed)
		}
	}
}

func TestRefusedAtomicBatchIsAnError(t *testing.T) {
	c := newFakeCluster(t)
	c.injectFaults(1, refusedByMachine)
	_, err := c.nodes["n2"].Do(t.Context(), atomically(batchOf(take("api", keyIn(1, 0)), take("api", keyIn(1, 1)))), Options{})
	wantProblem(t, err, api.RequestIDReused)
	// Without atomic, the errors are results.
	c.injectFaults(1, refusedByMachine)
	_, all := c.nodes["n2"].mustDo(t, batchOf(take("api", keyIn(1, 0))))
	if all[0].Code != api.RequestIDReused {
		t.Errorf("got %+v, want request-id-reused", all[0])
	}
}

func TestFailedShardFailsOnlyItsOwnTakes(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.setLeader(2, "")
		c.injectFaults(3, claimedForever)
		reply, err := c.nodes["n3"].Do(shortDeadline(t), batchOf(
			take("api", keyIn(1, 0)), take("api", keyIn(2, 0)), take("api", keyIn(3, 0)), take("api", keyIn(2, 1))), Options{})
		if err != nil {
			t.Fatal(err)
		}
		_, all := decodeReply(t, reply)
		want := []api.Code{"", api.NoLeader, api.OutcomeUnknown, api.NoLeader}
		for i, res := range all {
			if res.Code != want[i] {
				t.Errorf("result %d: %q, want %q", i, res.Code, want[i])
			}
		}
		if all[0].Status != wire.StatusAllowed {
			t.Errorf("the healthy shard's take: got %+v, want it allowed", all[0])
		}
	})
}

func TestForwardedBatchIsChecked(t *testing.T) {
	enc := func(b *wire.Batch) []byte { return wire.AppendBatch(nil, b) }
	good := take("api", keyIn(1, 0))
	inline := &wire.Batch{Policies: []wire.PolicyRef{{Inline: []byte(`[{"name":"x","rate":5,"per":"1s"}]`)}}}
	inline.Add(good.Op)
	for _, tc := range []struct {
		name  string
		node  string
		shard uint32
		body  []byte
		code  api.Code // of the batch
		item  api.Code // of its last operation
	}{
		{"valid", "n1", 1, enc(batchOf(good, good)), "", ""},
		{"not the leader", "n2", 1, enc(batchOf(good)), api.NotLeader, ""},
		{"another shard's key", "n1", 1, enc(batchOf(good, take("api", keyIn(2, 0)))), api.NotLeader, ""},
		{"another shard's keys only", "n1", 1, enc(batchOf(take("api", keyIn(2, 0)))), api.NotLeader, ""},
		{"malformed", "n1", 1, []byte("hello"), api.InvalidRequest, ""},
		{"a bad key", "n1", 1, enc(batchOf(good, take("api", ""))), "", api.InvalidRequest},
		{"only a bad key", "n1", 1, enc(batchOf(take("api", ""))), "", api.InvalidRequest},
		{"an unknown policy", "n1", 1, enc(batchOf(good, take("nope", "k"))), "", api.UnknownPolicy},
		{"a cost over the burst", "n1", 1, enc(batchOf(good.cost(101))), "", api.CostExceedsBurst},
		{"atomic with a bad key", "n1", 1, enc(atomically(batchOf(good, take("api", "")))), api.InvalidRequest, ""},
		{"inline limits that are not allowed", "n1", 1, enc(inline), "", api.InvalidRequest},
	} {
		t.Run(tc.name, func(t *testing.T) {
			c := newFakeCluster(t)
			n := c.nodes[tc.node]
			n.resolver.allowInline = false
			c.setLeader(2, "n1") // so that only n1's own check keeps shard 2's keys out of this batch
			reply, err := n.DoForwarded(t.Context(), tc.shard, tc.body)
			if _, forwards := c.counts(); forwards != 0 {
				t.Error("a forwarded batch was forwarded again")
			}
			if tc.code != "" {
				wantProblem(t, err, tc.code)
				return
			}
			if err != nil {
				t.Fatal(err)
			}
			_, all := decodeReply(t, reply)
			if got := all[len(all)-1].Code; got != tc.item {
				t.Errorf("the last operation: %q, want %q", got, tc.item)
			}
		})
	}
}
