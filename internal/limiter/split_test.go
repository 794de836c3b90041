package limiter

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// largeBatch returns 10,000 takes of one shard. Each has a policy and a request id of its
// own, but every hundredth takes from the same bucket of 100 tokens.
func largeBatch(c *fakeCluster) *wire.Batch {
	b := &wire.Batch{Policies: []wire.PolicyRef{{Name: "api"}}}
	for i := range api.MaxBatch {
		op := wire.Op{Kind: wire.Take, Cost: 1, Key: keyIn(1, 0), RequestID: fmt.Sprint(i)}
		if i%100 != 0 {
			name := fmt.Sprintf("policy%d", i)
			c.addPolicy(name, 1, func(*wire.SetInfo) {})
			op.Policy = len(b.Policies)
			b.Policies = append(b.Policies, wire.PolicyRef{Name: name})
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
	}{{"n1", Options{}, wire.MaxEntry}, {"n2", Options{}, wire.MaxEntry}, {"n3", Options{Chunked: true}, ChunkOps * 100}} {
		c := newFakeCluster(t)
		for try := range 2 {
			reply, err := c.nodes[tt.node].Do(t.Context(), largeBatch(c), tt.options)
			if err != nil {
				t.Fatal(err)
			}
			_, all := decodeReply(t, reply)
			for i, res := range all {
				if res.Status != wire.StatusAllowed || res.Duplicate != (try == 1) {
					t.Fatalf("try %d, result %d: got %+v, want it allowed, and a duplicate only in the retry", try, i, res)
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
	c := newFakeCluster(t)
	c.injectFaults(1, noFault, refusedOverloaded)
	_, all := c.nodes["n1"].mustDo(t, largeBatch(c))
	allowed := 0
	for i, res := range all {
		switch {
		case res.Status == wire.StatusAllowed:
			allowed++
		case res.Code != api.Overloaded:
			t.Fatalf("result %d: got %+v, want allowed or overloaded", i, res)
		}
	}
	if allowed == api.MaxBatch || allowed != c.applied(1) {
		t.Errorf("%d takes are reported as allowed, and %d were charged; want the same number, but not all", allowed, c.applied(1))
	}

	// A retry charges only what failed.
	c.nodes["n1"].mustDo(t, largeBatch(c))
	if c.applied(1) != api.MaxBatch {
		t.Errorf("after a retry %d takes are charged; want %d", c.applied(1), api.MaxBatch)
	}
}

// Each caller has its own request ids, so they show whether the shards know the caller.
func TestShardsKnowTheCallerOfASplitAndForwardedBatch(t *testing.T) {
	c := newFakeCluster(t)
	for _, tt := range []struct {
		node      string
		caller    uint64
		duplicate bool
	}{{"n1", 1, false}, {"n2", 2, false}, {"n3", 1, true}, {"n1", 2, true}} {
		b := &wire.Batch{Caller: tt.caller, Policies: []wire.PolicyRef{{Name: "api"}}}
		for shard := range uint32(3) {
			b.Add(wire.Op{Kind: wire.Take, Cost: 1, Key: keyIn(shard+1, 0), RequestID: "id"})
		}
		_, all := c.nodes[tt.node].mustDo(t, b)
		for i, res := range all {
			if res.Status != wire.StatusAllowed || res.Duplicate != tt.duplicate {
				t.Errorf("caller %d through %s, result %d: got %+v, want it allowed with duplicate=%v",
					tt.caller, tt.node, i, res, tt.duplicate)
			}
		}
	}
}

func TestBatchOfOneShardIsSentUnchanged(t *testing.T) {
	c := newFakeCluster(t)
	k := keyIn(1, 0)
	b := batchOf(take("api", k), take("two", k).cost(2), peek("api", k))
	before := append([]byte(nil), b.Ops...)
	pl, err := c.nodes["n1"].planAndSpend(t.Context(), b, Options{})
	if err != nil || !pl.whole || pl.parts[0].batch != b {
		t.Fatalf("got the plan %+v, error %v; want the original batch as the only part", pl, err)
	}
	r, all := c.nodes["n1"].mustDo(t, b)
	if !bytes.Equal(b.Ops, before) {
		t.Error("the operations were changed")
	}
	testutil.Equal(t, "commit", r.Commit, api.Commit{Shard: 1, Index: 2, TimeNS: stamp})
	testutil.Equal(t, "results", len(all), 3)
	testutil.Equal(t, "a result has its own commit", all[0].OwnCommit, false)
	if all[0].Limits[0].Remaining != 99 || all[1].Limits[1].Remaining != 18 || all[2].Limits[0].Remaining != 99 {
		t.Errorf("got %+v, want 99, 18 and 99 tokens left", all)
	}
	if _, forwards := c.counts(); forwards != 0 {
		t.Error("the batch was forwarded although this node leads the shard")
	}
}

func TestAtomicBatchMustStayInOneShard(t *testing.T) {
	c := newFakeCluster(t)
	a, b := keyIn(1, 0), keyIn(3, 0)
	_, err := c.nodes["n1"].Do(t.Context(), atomically(batchOf(take("api", a), take("api", b))), Options{})
	p := wantProblem(t, err, api.CrossShard)
	for _, s := range []string{a, b, "shard 1", "shard 3", "{tag}"} {
		if !strings.Contains(p.Detail, s) {
			t.Errorf("the detail %q does not name %s", p.Detail, s)
		}
	}
	_, all := c.nodes["n1"].mustDo(t, atomically(batchOf(take("api", "a{t}"), take("two", "b{t}"))))
	if len(all) != 2 || all[1].Status != wire.StatusAllowed {
		t.Errorf("keys with the same tag: got %+v, want both allowed", all)
	}
}

func TestSessionBatchMustStayInOneShard(t *testing.T) {
	c := newFakeCluster(t)
	_, err := c.nodes["n1"].Do(t.Context(), inSession(batchOf(take("api", keyIn(1, 0)), take("api", keyIn(2, 0))), 1), Options{})
	wantProblem(t, err, api.CrossShard)
	if submits, _ := c.counts(); submits != 0 {
		t.Error("part of the batch reached a log")
	}
}
