package limiter

import (
	"context"
	"fmt"
	"math"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
)

func TestTopCountsTakesOnTheLeader(t *testing.T) {
	c := newFakeCluster(t)
	n1, n2 := c.nodes["n1"], c.nodes["n2"]
	heavy, light := keyIn(1, 0), keyIn(1, 1)
	do := func(n *fakeNode, ops ...namedOp) {
		t.Helper()
		n.mustDo(t, batchOf(ops...))
	}
	do(n2, take("small", heavy).cost(2), take("small", heavy).cost(2), take("small", heavy).cost(3), take("api", light))
	do(n1, take("api", light).id("a"), take("api", light).id("a"), take("small", light).cost(4),
		peek("api", light), take("api", light).as(api.Refund))
	top := func(by string, n int) api.Top {
		return MergeTop(by, n, map[string]TopPart{"n1": n1.Top(by), "n2": n2.Top(by)})
	}
	want := fmt.Sprint([]api.TopKey{{Policy: "small", Key: heavy, Taken: 2, Denied: 2}})
	if got := top(api.TopDenied, 20); fmt.Sprint(got.Keys) != want || got.OneIn != 1 || fmt.Sprint(got.Nodes) != "[n1 n2]" {
		t.Errorf("most denied are %+v, want %s", got, want)
	}
	want = fmt.Sprint([]api.TopKey{{Policy: "api", Key: light, Taken: 2}, {Policy: "small", Key: heavy, Taken: 2, Denied: 2}})
	if got := top(api.TopTaken, 20); fmt.Sprint(got.Keys) != want {
		t.Errorf("heaviest are %v, want %s", got.Keys, want)
	}
	if got := top(api.TopTaken, 1); len(got.Keys) != 1 || got.Keys[0].Key != light {
		t.Errorf("with n=1: got %v, want only %s", got.Keys, light)
	}
	if got := n2.Top(api.TopTaken); len(got.Keys) != 0 {
		t.Errorf("a node counted what another one decided: %v", got.Keys)
	}
}

// Each request is counted once, by the node that got it.
func TestTopCountsCallersOnTheReceivingNode(t *testing.T) {
	c := newFakeCluster(t)
	n1, n2 := c.nodes["n1"], c.nodes["n2"]
	a, b := api.Caller{Token: "a"}, api.Caller{Address: "192.0.2.1"}
	do := func(n *fakeNode, from api.Caller, ops ...namedOp) {
		t.Helper()
		if _, err := n.Do(context.Background(), batchOf(ops...), Options{Caller: from}); err != nil {
			t.Fatal(err)
		}
	}
	key := keyIn(1, 0)
	retry := take("api", key).id("id")
	do(n1, a, take("small", key), take("small", key), take("small", key), peek("small", key))
	do(n2, a, retry, retry, take("small", key), take("small", key)) // small has 3 tokens
	do(n2, b, take("api", key), take("api", keyIn(2, 0)))
	n1.CountRejected(b)
	n2.CountRejected(b)
	n2.CountRejected(b)
	top := func(by string) string {
		return fmt.Sprint(MergeTop(by, 20, map[string]TopPart{"n1": n1.Top(by), "n2": n2.Top(by)}).Callers)
	}
	ofA, ofB := api.TopCaller{Caller: a, TakesPerSecond: 0.1, Denied: 2}, api.TopCaller{Caller: b, TakesPerSecond: 0.03, Rejected: 3}
	if got, want := top(api.TopTaken), fmt.Sprint([]api.TopCaller{ofA, ofB}); got != want {
		t.Errorf("by takes, the callers are %s, want %s", got, want)
	}
	if got, want := top(api.TopDenied), fmt.Sprint([]api.TopCaller{ofB, ofA}); got != want {
		t.Errorf("by denials, the callers are %s, want %s", got, want)
	}
}

// allowingReply returns a reply that allows all takes of b.
func allowingReply(b *api.Batch) []byte {
	reply := api.BeginReply(nil, b.N, api.Commit{Shard: 1})
	for range b.N {
		reply = api.AppendResult(reply, &api.Result{Status: api.StatusAllowed, Limits: []api.LimitValues{{Remaining: 1}}})
	}
	return api.FinishReply(reply, 0, [][]byte{testSet("api", 1, 100).Encoded})
}

func TestTopCountsDecay(t *testing.T) {
	top, b := newTopTracker(), batchOf(take("api", "k").cost(50))
	top.observe(0, b, allowingReply(b))
	for _, step := range []struct {
		at   time.Duration
		want uint64
	}{{topHalfLife - 1, 50}, {topHalfLife, 25}, {3*topHalfLife - 1, 12}, {4 * topHalfLife, 3}, {6 * topHalfLife, 0}, {1000 * topHalfLife, 0}} {
		got := uint64(0)
		if keys := top.part(step.at, api.TopTaken).Keys; len(keys) == 1 {
			got = keys[0].Taken
		}
		if got != step.want {
			t.Errorf("after %v the count is %d, want %d", step.at, got, step.want)
		}
	}
}

func TestMergeTopAddsErrorBounds(t *testing.T) {
	parts := map[string]TopPart{
		"n1": {OneIn: 1, Floor: 5, Keys: []api.TopKey{{Policy: "p", Key: "both", Denied: 40, ErrorBound: 5}, {Policy: "p", Key: "one", Denied: 30, ErrorBound: 2}}},
		"n2": {OneIn: 4, Floor: 8, Keys: []api.TopKey{{Policy: "p", Key: "both", Denied: 20, ErrorBound: 8}}},
	}
	got := MergeTop(api.TopDenied, 5, parts)
	want := fmt.Sprint([]api.TopKey{{Policy: "p", Key: "both", Denied: 60, ErrorBound: 13}, {Policy: "p", Key: "one", Denied: 30, ErrorBound: 10}})
	if fmt.Sprint(got.Keys) != want || got.OneIn != 4 {
		t.Errorf("got %+v, want %s", got, want)
	}
}

// TestTopSamplesUnderLoad sends 16 times as many takes as a node can count, and compares the
// estimate with the true number.
func TestTopSamplesUnderLoad(t *testing.T) {
	top := newTopTracker()
	var now time.Duration
	b := batchOf(take("api", "a"), take("api", "a"), take("api", "b"), take("api", "a"))
	reply := allowingReply(b)
	decided := 0
	runOneSecond := func() {
		for range 16 * topBudget / b.N {
			top.observe(now, b, reply)
			decided++
			now += time.Second / (16 * topBudget / 4)
		}
	}
	runOneSecond()
	runOneSecond() // from here on it samples
	if got := top.oneIn.Load(); got != 16 {
		t.Fatalf("one in %d batches is counted, want one in 16", got)
	}
	for range 5 {
		runOneSecond()
	}
	got := float64(top.taken.keys[bucketID{"api", "a"}].count)
	want := 3 * float64(decided)
	if off := math.Abs(got-want) / want; off > 0.1 { // about 15 sigma
		t.Errorf("the estimate is %g, want %g ± 10%%", got, want)
	}
	now += time.Minute
	top.observe(now, b, reply)
	if got := top.oneIn.Load(); got != 1 {
		t.Errorf("after a quiet minute one in %d batches is counted, want all", got)
	}
}
