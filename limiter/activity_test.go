package limiter

import (
	"slices"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/observe/activity"
)

func anyPolicy(string) bool { return true }

// top merges the counts of all nodes.
func (c *fakeCluster) top(by string, n int) api.Top {
	parts := map[string]activity.TopPart{
		"n1": c.n1.recorder.Top(by, anyPolicy), "n2": c.n2.recorder.Top(by, anyPolicy),
	}
	return activity.MergeTop(by, n, parts)
}

func wantList[T comparable](t *testing.T, what string, got []T, want ...T) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("%s: got %+v, want %+v", what, got, want)
	}
}

func TestTopCountsTakesOnTheLeader(t *testing.T) {
	c := newFakeCluster(t)
	other := keyIn(1, 1)
	c.n2.run(take("small", k1).cost(2), take("small", k1).cost(2), take("small", k1).cost(3), take("api", other))
	c.n1.run(take("api", other).id("a"), take("api", other).id("a"), take("small", other).cost(4),
		peek("api", other), take("api", other).as(wire.Refund))
	denied := api.TopKey{Policy: "small", Key: k1, Taken: 2, Denied: 2}
	allowed := api.TopKey{Policy: "api", Key: other, Taken: 2}
	wantList(t, "most denied", c.top(api.TopDenied, 20).Keys, denied)
	wantList(t, "most taken", c.top(api.TopTaken, 20).Keys, allowed, denied)
	wantList(t, "the first of those", c.top(api.TopTaken, 1).Keys, allowed)
	wantList(t, "nodes", c.top(api.TopTaken, 1).Nodes, "n1", "n2")
	wantList(t, "counted by the node that forwarded", c.n2.recorder.Top(api.TopTaken, anyPolicy).Keys)
}

// Each request is counted once, by the node that got it.
func TestTopCountsCallersOnTheReceivingNode(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) { // the rates depend on the time
		a, b := api.Caller{Token: "a"}, api.Caller{Address: "192.0.2.1"}
		small, retry := take("small", k1), take("api", k1).id("id")
		c.n1.askAs(a, small, small, small, peek("small", k1))
		c.n2.askAs(a, retry, retry, small, small) // small has 3 tokens
		c.n2.askAs(b, take("api", k1), take("api", k2))
		c.n1.recorder.Rejected(b)
		c.n2.recorder.Rejected(b)
		c.n2.recorder.Rejected(b)
		ofA := api.TopCaller{Caller: a, TakesPerSecond: 6, Denied: 2}
		ofB := api.TopCaller{Caller: b, TakesPerSecond: 2, Rejected: 3}
		wantList(t, "callers by takes", c.top(api.TopTaken, 20).Callers, ofA, ofB)
		wantList(t, "callers by denials", c.top(api.TopDenied, 20).Callers, ofB, ofA)
	})
}
