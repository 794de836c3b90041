package limiter

import (
	"testing"

	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// turnOff turns a policy off on every node.
func (c *fakeCluster) turnOff(name string) {
	for _, n := range c.nodes {
		s := n.sets[name].SetInfo
		s.Enforcement = wire.Off
		n.sets[name] = policy.NewSet(s)
	}
}

func TestTakesOfDisabledPoliciesSkipTheLog(t *testing.T) {
	c := newFakeCluster(t)
	c.turnOff("small")
	k := keyIn(1, 0)
	b := func() *wire.Batch {
		return batchOf(take("api", k), take("small", k), take("api", k).cost(2), peek("small", k))
	}
	_, all := c.nodes["n1"].mustDo(t, b())
	if all[0].Limits[0].Remaining != 99 || all[2].Limits[0].Remaining != 97 {
		t.Errorf("enforced takes: got %+v and %+v, want 99 and 97 tokens left", all[0], all[2])
	}
	if all[1].Commit.Index != 0 {
		t.Errorf("unenforced take: got %+v, want no commit", all[1])
	}
	if all[3].Status != wire.StatusState || all[3].Commit.Index == 0 {
		t.Errorf("peek: got %+v, want the state from the log", all[3])
	}
	// Atomic batches and those of sessions go to the log whole.
	for _, whole := range []*wire.Batch{atomically(batchOf(take("api", k), take("small", k))), inSession(b(), 1)} {
		pl, err := c.nodes["n1"].planAndSpend(t.Context(), whole, Options{})
		if err != nil || len(pl.parts) != 1 || pl.parts[0].batch.N != whole.N {
			t.Errorf("a batch that must stay whole was split: %+v, %v", pl, err)
		}
	}
	// If all policies are off, even a session's batch skips the log.
	pl, err := c.nodes["n1"].planAndSpend(t.Context(), inSession(batchOf(take("small", k)), 2), Options{})
	if err != nil || len(pl.parts) != 0 {
		t.Errorf("got the plan %+v, error %v; want no parts", pl, err)
	}
}
