package limiter

import (
	"context"
	"fmt"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/activity"
	"github.com/rlstore/rlstore/internal/wire"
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
		peek("api", light), take("api", light).as(wire.Refund))
	top := func(by string, n int) api.Top {
		return activity.MergeTop(by, n, map[string]activity.TopPart{"n1": n1.Top(by), "n2": n2.Top(by)})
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
		return fmt.Sprint(activity.MergeTop(by, 20, map[string]activity.TopPart{"n1": n1.Top(by), "n2": n2.Top(by)}).Callers)
	}
	ofA, ofB := api.TopCaller{Caller: a, TakesPerSecond: 0.1, Denied: 2}, api.TopCaller{Caller: b, TakesPerSecond: 0.03, Rejected: 3}
	if got, want := top(api.TopTaken), fmt.Sprint([]api.TopCaller{ofA, ofB}); got != want {
		t.Errorf("by takes, the callers are %s, want %s", got, want)
	}
	if got, want := top(api.TopDenied), fmt.Sprint([]api.TopCaller{ofB, ofA}); got != want {
		t.Errorf("by denials, the callers are %s, want %s", got, want)
	}
}
