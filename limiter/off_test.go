package limiter

import (
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/policy"
)

// off turns a policy off on every node.
func (c *fakeCluster) off(name string) {
	for _, n := range c.nodes {
		s := n.sets[name].SetInfo
		s.Enforcement = api.Off
		n.sets[name] = policy.NewSet(s)
	}
}

func TestTakesOfDisabledPoliciesSkipTheLog(t *testing.T) {
	c := newFake(t)
	c.off("small")
	k := keyIn(1, 0)
	b := func() *api.Batch {
		return batchOf(take("api", k), take("small", k), take("api", k).cost(2), take("small", k).as(api.Peek).cost(0))
	}
	reply, err := c.nodes["n1"].Do(bg, b(), Options{})
	if err != nil {
		t.Fatal(err)
	}
	if _, all := decoded(t, reply); all[0].Limits[0].Remaining != 99 || all[1].Commit.Index != 0 || all[2].Limits[0].Remaining != 97 || all[3].Status != api.StatusState || all[3].Commit.Index == 0 {
		t.Errorf("%+v", all)
	}
	// Atomic batches and those of sessions go to the log whole.
	for _, whole := range []*api.Batch{atomically(batchOf(take("api", k), take("small", k))), session(b(), 1)} {
		pl, err := c.nodes["n1"].plan(bg, whole, true, Options{})
		if err != nil || len(pl.parts) != 1 || pl.parts[0].batch.N != whole.N {
			t.Errorf("a batch that must stay whole was taken apart: %+v, %v", pl, err)
		}
	}
	// If all policies are off, even a session's batch skips the log.
	if pl, err := c.nodes["n1"].plan(bg, session(batchOf(take("small", k)), 2), true, Options{}); err != nil || len(pl.parts) != 0 {
		t.Errorf("%+v, %v", pl, err)
	}
}
