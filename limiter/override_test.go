package limiter

import (
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/policy"
)

// exceptions implements policy.Overrides with a map.
type exceptions map[string]*policy.Set

func (e exceptions) Override(key string) *policy.Set { return e[key] }

// withOverrides adds overrides to the policy "small", whose burst is 3.
func withOverrides(c *fakeCluster, keys exceptions) {
	for _, n := range c.nodes {
		base := *n.sets["small"]
		base.Overrides = keys
		n.sets["small"] = &base
	}
}

func TestBatchWithOverridesIsNotSplit(t *testing.T) {
	c := newFake(t)
	vip := keyIn(1, 0)
	withOverrides(c, exceptions{vip: testSet("small", 8, 1000)})
	n := c.nodes["n1"]
	b := atomically(batchOf(take("small", keyIn(1, 1)), take("small", vip).cost(900), take("small", keyIn(1, 1))))
	pl, err := n.plan(bg, b, true, Options{})
	if err != nil || !pl.whole || len(pl.parts[0].sets) != 2 || !pl.parts[0].batch.Atomic {
		t.Fatalf("%+v, %v", pl, err)
	}
	reply, err := n.Do(bg, b, Options{})
	if err != nil {
		t.Fatal(err)
	}
	r, all := decoded(t, reply)
	if r.Commit.Index != 2 || all[1].OwnCommit || all[1].Limits[0].Remaining != 100 {
		t.Errorf("%+v", all)
	}
	plain, err := n.plan(bg, batchOf(take("small", keyIn(1, 1)), take("small", keyIn(1, 2))), true, Options{})
	if err != nil || !plain.whole || plain.parts[0].batch != plain.batch {
		t.Errorf("a batch that meets no override was taken apart: %+v, %v", plain, err)
	}
	_, err = n.Do(bg, atomically(batchOf(take("small", vip).cost(1001))), Options{})
	if p := wantProblem(t, err, api.CostExceedsBurst); !strings.Contains(p.Detail, "the smallest burst of the key's override is 1000") {
		t.Error(p.Detail)
	}
}

func TestStalePeekUsesOverrides(t *testing.T) {
	c := newFake(t)
	vip := keyIn(1, 0)
	withOverrides(c, exceptions{vip: testSet("small", 8, 1000)})
	r := &replicas{}
	l := New(Config{Catalog: c.nodes["n1"], Log: c.nodes["n1"], Replicas: r})
	for key, burst := range map[string]int64{vip: 1000, keyIn(1, 1): 3} {
		if _, _, err := l.StalePeek(batchOf(take("small", key).as(api.Peek).cost(0))); err != nil || r.set.MinBurst != burst {
			t.Errorf("%q: a burst of %d, %v", key, r.set.MinBurst, err)
		}
	}
}

// replicas stores the limits that it was called with.
type replicas struct{ set *policy.Set }

func (r *replicas) StalePeek(_ uint32, _ api.Op, s *policy.Set) ([]byte, time.Duration, error) {
	r.set = s
	return nil, 0, nil
}
