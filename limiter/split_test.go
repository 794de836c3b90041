package limiter

import (
	"fmt"
	"testing"

	"github.com/rlstore/rlstore/api"
)

// largeBatch returns 10,000 takes of one shard. Each has a policy and a request id of its
// own, but every hundredth takes from the same bucket of 100 tokens.
func largeBatch(c *fakeCluster) *api.Batch {
	b := &api.Batch{Policies: []api.PolicyRef{{Name: "api"}}}
	for i := range api.MaxBatch {
		op := api.Op{Kind: api.Take, Cost: 1, Key: keyIn(1, 0), RequestID: fmt.Sprint(i)}
		if i%100 != 0 {
			name := fmt.Sprintf("policy%d", i)
			c.policy(name, 1, func(*api.SetInfo) {})
			op.Policy = len(b.Policies)
			b.Policies = append(b.Policies, api.PolicyRef{Name: name})
		}
		b.Add(op)
	}
	return b
}

func TestLargeBatchIsSplitIntoSeveralEntries(t *testing.T) {
	for _, tt := range []struct {
		node    string // n1 leads the shard, the others forward
		options Options
		largest int // bytes of an entry
	}{{"n1", Options{}, api.MaxEntry}, {"n2", Options{}, api.MaxEntry}, {"n3", Options{InPieces: true}, Piece * 100}} {
		c := newFake(t)
		for try := range 2 {
			reply, err := c.nodes[tt.node].Do(bg, largeBatch(c), tt.options)
			if err != nil {
				t.Fatal(err)
			}
			_, all := decoded(t, reply)
			for i, res := range all {
				if res.Status != api.StatusAllowed || res.Duplicate != (try == 1) {
					t.Fatalf("try %d, result %d: %+v", try, i, res)
				}
				if i%100 == 0 && res.Limits[0].Remaining != int64(99-i/100) {
					t.Fatalf("result %d: %d tokens remain, so the takes were not decided in order", i, res.Limits[0].Remaining)
				}
			}
			if len(all) != api.MaxBatch || c.applied(1) != api.MaxBatch {
				t.Errorf("%d results and %d charges; want %d of both", len(all), c.applied(1), api.MaxBatch)
			}
		}
		if n := c.machines[1].largest; n > tt.largest {
			t.Errorf("through %s: an entry has %d bytes, more than %d", tt.node, n, tt.largest)
		}
	}
}

func TestFailedEntryFailsOnlyItsOwnTakes(t *testing.T) {
	c := newFake(t)
	c.script(1, fine, refusedOverloaded)
	reply, err := c.nodes["n1"].Do(bg, largeBatch(c), Options{})
	if err != nil {
		t.Fatal(err)
	}
	_, all := decoded(t, reply)
	allowed := 0
	for i, res := range all {
		switch {
		case res.Status == api.StatusAllowed:
			allowed++
		case res.Code != api.Overloaded:
			t.Fatalf("result %d: %+v", i, res)
		}
	}
	if allowed == api.MaxBatch || allowed != c.applied(1) {
		t.Errorf("%d takes are reported as allowed, and %d were charged", allowed, c.applied(1))
	}

	// A retry charges only what failed.
	if _, err := c.nodes["n1"].Do(bg, largeBatch(c), Options{}); err != nil {
		t.Fatal(err)
	}
	if c.applied(1) != api.MaxBatch {
		t.Errorf("after a retry %d takes are charged; want %d", c.applied(1), api.MaxBatch)
	}
}

// Each caller has its own request ids, so they show whether the shards know the caller.
func TestShardsKnowTheCallerOfASplitAndForwardedBatch(t *testing.T) {
	c := newFake(t)
	for _, tt := range []struct {
		node      string
		caller    uint64
		duplicate bool
	}{{"n1", 1, false}, {"n2", 2, false}, {"n3", 1, true}, {"n1", 2, true}} {
		b := &api.Batch{Caller: tt.caller, Policies: []api.PolicyRef{{Name: "api"}}}
		for shard := range uint32(3) {
			b.Add(api.Op{Kind: api.Take, Cost: 1, Key: keyIn(shard+1, 0), RequestID: "id"})
		}
		reply, err := c.nodes[tt.node].Do(bg, b, Options{})
		if err != nil {
			t.Fatal(err)
		}
		_, all := decoded(t, reply)
		for i, res := range all {
			if res.Status != api.StatusAllowed || res.Duplicate != tt.duplicate {
				t.Errorf("caller %d through %s, result %d: %+v", tt.caller, tt.node, i, res)
			}
		}
	}
}
