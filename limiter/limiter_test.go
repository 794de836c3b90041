package limiter

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/policy"
)

var bg = context.Background()

func TestBatchOfOneShardIsSentUnchanged(t *testing.T) {
	c := newFake(t)
	k := keyIn(1, 0)
	b := batchOf(take("api", k), take("two", k).cost(2), take("api", k).as(api.Peek).cost(0))
	before := append([]byte(nil), b.Ops...)
	pl, err := c.nodes["n1"].plan(bg, b, true, Options{})
	if err != nil || !pl.whole || pl.parts[0].batch != b {
		t.Fatalf("the batch was taken apart: %+v, %v", pl, err)
	}
	reply, err := c.nodes["n1"].Do(bg, b, Options{})
	if err != nil {
		t.Fatal(err)
	}
	if !bytes.Equal(b.Ops, before) {
		t.Error("the operations were changed")
	}
	r, all := decoded(t, reply)
	if r.Commit.Shard != 1 || r.Commit.Index != 2 || len(all) != 3 || all[0].OwnCommit {
		t.Errorf("the reply is not that of the log: %+v", r)
	}
	if all[0].Limits[0].Remaining != 99 || all[1].Limits[1].Remaining != 18 || all[2].Limits[0].Remaining != 99 {
		t.Errorf("wrong decisions: %+v", all)
	}
	if _, forwards := c.counts(); forwards != 0 {
		t.Error("it was forwarded though this node leads the shard")
	}
}

func TestResultsAreInRequestOrderAcrossShards(t *testing.T) {
	c := newFake(t)
	var ops []namedOp
	for i := range 300 {
		p := []string{"api", "two", "small"}[i%3]
		ops = append(ops, take(p, keyIn(uint32(i*7%3)+1, i%50)))
	}
	reply, err := c.nodes["n2"].Do(bg, batchOf(ops...), Options{})
	if err != nil {
		t.Fatal(err)
	}
	r, all := decoded(t, reply)
	if len(all) != len(ops) || len(r.Sets) != 3 {
		t.Fatalf("%d results, %d sets", len(all), len(r.Sets))
	}
	next := map[uint32]uint32{}
	for i, res := range all {
		shard := uint32(i*7%3) + 1
		if res.Status != api.StatusAllowed || !res.OwnCommit || res.Commit.Shard != shard || res.Commit.Index != 2 {
			t.Fatalf("result %d: %+v; want one of shard %d", i, res, shard)
		}
		if res.Commit.Offset != next[shard] {
			t.Fatalf("result %d: offset %d in shard %d; want %d", i, res.Commit.Offset, shard, next[shard])
		}
		next[shard]++
		if got := r.Sets[res.Set].Policy; got != ops[i].policy {
			t.Fatalf("result %d refers to policy %q; want %q", i, got, ops[i].policy)
		}
	}
	if submits, forwards := c.counts(); submits != 3 || forwards != 2 {
		t.Errorf("%d proposals, %d of them forwarded; want 3 and 2", submits, forwards)
	}
}

func TestInvalidOperationFailsAlone(t *testing.T) {
	good := take("api", keyIn(1, 0))
	for _, bad := range []struct {
		name string
		op   namedOp
		code api.Code
		says string
	}{
		{"no such policy", take("nope", "k"), api.UnknownPolicy, `"nope"`},
		{"cost over the smallest burst", take("two", "k").cost(21), api.CostExceedsBurst, "20"},
		{"peek with a request id", take("api", "k").as(api.Peek).id("x"), api.InvalidRequest, "takes no request_id"},
	} {
		t.Run(bad.name, func(t *testing.T) {
			c := newFake(t)
			n := c.nodes["n3"]
			reply, err := n.Do(bg, batchOf(good, bad.op, take("two", keyIn(2, 0)), bad.op, good), Options{})
			if err != nil {
				t.Fatal(err)
			}
			_, all := decoded(t, reply)
			for i, res := range all {
				switch {
				case i == 1 || i == 3:
					if res.Status != api.StatusError || res.Code != bad.code || !strings.Contains(res.Detail, bad.says) {
						t.Errorf("result %d: %s %q", i, res.Code, res.Detail)
					}
				case res.Status != api.StatusAllowed:
					t.Errorf("result %d: %+v", i, res)
				}
			}
			// A batch without valid operations reaches no log.
			submits, _ := c.counts()
			reply, err = n.Do(bg, batchOf(bad.op), Options{})
			if err != nil {
				t.Fatal(err)
			}
			if _, all := decoded(t, reply); len(all) != 1 || all[0].Code != bad.code {
				t.Errorf("alone: %+v", all)
			}
			if now, _ := c.counts(); now != submits {
				t.Error("it reached a log")
			}
			// An atomic batch is refused as a whole.
			_, err = n.Do(bg, atomically(batchOf(good, bad.op)), Options{})
			if p := wantProblem(t, err, bad.code); !strings.Contains(p.Detail, "request 1: ") {
				t.Errorf("the detail does not name the operation: %q", p.Detail)
			}
			if now, _ := c.counts(); now != submits {
				t.Error("the atomic batch reached a log")
			}
		})
	}
}

func TestRefundMayExceedBurst(t *testing.T) {
	// The take may have been under an older revision with a larger burst.
	c := newFake(t)
	reply, err := c.nodes["n1"].Do(bg, batchOf(take("small", "k").as(api.Refund).cost(50)), Options{})
	if err != nil {
		t.Fatal(err)
	}
	if _, all := decoded(t, reply); all[0].Status != api.StatusRefunded {
		t.Errorf("%+v", all[0])
	}
}

func TestAtomicBatchMustStayInOneShard(t *testing.T) {
	c := newFake(t)
	a, b := keyIn(1, 0), keyIn(3, 0)
	_, err := c.nodes["n1"].Do(bg, atomically(batchOf(take("api", a), take("api", b))), Options{})
	p := wantProblem(t, err, api.CrossShard)
	for _, s := range []string{a, b, "shard 1", "shard 3", "{tag}"} {
		if !strings.Contains(p.Detail, s) {
			t.Errorf("the detail %q does not name %s", p.Detail, s)
		}
	}
	reply, err := c.nodes["n1"].Do(bg, atomically(batchOf(take("api", "a{t}"), take("two", "b{t}"))), Options{})
	if err != nil {
		t.Fatal(err)
	}
	if _, all := decoded(t, reply); len(all) != 2 || all[1].Status != api.StatusAllowed {
		t.Errorf("%+v", all)
	}
	_, err = c.nodes["n1"].Do(bg, atomically(batchOf(take("api", a), take("api", a).as(api.Peek).cost(0))), Options{})
	wantProblem(t, err, api.InvalidRequest)
}

func TestSessionBatchMustStayInOneShard(t *testing.T) {
	c := newFake(t)
	_, err := c.nodes["n1"].Do(bg, session(batchOf(take("api", keyIn(1, 0)), take("api", keyIn(2, 0))), 1), Options{})
	wantProblem(t, err, api.CrossShard)
	if submits, _ := c.counts(); submits != 0 {
		t.Error("some of it reached a log")
	}
}

func TestSessionBatchWithInvalidOperationIsAppliedOnce(t *testing.T) {
	c := newFake(t)
	for try := range 2 {
		b := session(batchOf(take("api", keyIn(1, 0)), take("nope", keyIn(1, 1)), take("api", keyIn(1, 0))), 1)
		reply, err := c.nodes["n2"].Do(bg, b, Options{})
		if err != nil {
			t.Fatal(err)
		}
		r, all := decoded(t, reply)
		if all[2].Limits[0].Remaining != 98 || all[1].Code != api.UnknownPolicy || r.Replayed != (try == 1) {
			t.Errorf("try %d: %+v, replayed %v", try, all, r.Replayed)
		}
	}
	// The same number for another batch is a mistake.
	_, err := c.nodes["n2"].Do(bg, session(batchOf(take("api", keyIn(1, 0))), 1), Options{})
	wantProblem(t, err, api.OutcomeUnknown)
}

// The first node has seen the request id with another key, the second has not.
func TestSessionBatchCanBeRetriedThroughAnotherNode(t *testing.T) {
	c := newFake(t)
	if _, err := c.nodes["n1"].Do(bg, batchOf(take("api", keyIn(1, 0)).id("x")), Options{}); err != nil {
		t.Fatal(err)
	}
	for _, node := range []string{"n1", "n2"} {
		b := session(batchOf(take("api", keyIn(2, 0)).id("x"), take("api", keyIn(2, 1))), 1)
		reply, err := c.nodes[node].Do(bg, b, Options{})
		if err != nil {
			t.Fatalf("through %s: %v", node, err)
		}
		if r, all := decoded(t, reply); all[0].Status != api.StatusAllowed || r.Replayed != (node == "n2") {
			t.Errorf("through %s: %+v, replayed %v", node, all, r.Replayed)
		}
	}
}

// A retry gets its first answer, even if the policy was changed or deleted since. New takes
// are refused.
func TestRetryGetsItsFirstAnswerAfterPolicyChange(t *testing.T) {
	for _, edit := range []struct {
		name string
		do   func(n *fakeNode)
		code api.Code // of a new take of the same cost
	}{
		{"edited", func(n *fakeNode) {
			n.sets["api"] = policy.NewSet(api.SetInfo{Policy: "api", Revision: 9, Limits: []api.LimitInfo{{Name: "l", Rate: 1, Per: 1e9, Burst: 3}}})
		}, api.CostExceedsBurst},
		{"deleted", func(n *fakeNode) { delete(n.sets, "api") }, api.UnknownPolicy},
	} {
		t.Run(edit.name, func(t *testing.T) {
			c := newFake(t)
			n := c.nodes["n1"]
			single := func() *api.Batch { return batchOf(take("api", keyIn(1, 0)).cost(5).id("r")) }
			whole := func() *api.Batch {
				return session(batchOf(take("api", keyIn(1, 1)).cost(5), take("api", keyIn(1, 2))), 1)
			}
			for _, b := range []*api.Batch{single(), whole()} {
				if _, err := n.Do(bg, b, Options{}); err != nil {
					t.Fatal(err)
				}
			}
			n.mu.Lock()
			edit.do(n)
			n.mu.Unlock()

			reply, err := n.Do(bg, single(), Options{})
			if err != nil {
				t.Fatal(err)
			}
			if _, all := decoded(t, reply); all[0].Status != api.StatusAllowed || !all[0].Duplicate {
				t.Errorf("the same request id: %+v", all[0])
			}
			if reply, err = n.Do(bg, whole(), Options{}); err != nil {
				t.Fatal(err)
			}
			if r, all := decoded(t, reply); !r.Replayed || all[0].Status != api.StatusAllowed || all[1].Status != api.StatusAllowed {
				t.Errorf("the same session number: %+v, replayed %v", all, r.Replayed)
			}
			for name, op := range map[string]namedOp{
				"without an id": take("api", keyIn(1, 0)).cost(5), "with a new id": take("api", keyIn(1, 0)).cost(5).id("new"),
			} {
				if reply, err = n.Do(bg, batchOf(op), Options{}); err != nil {
					t.Fatal(err)
				}
				if _, all := decoded(t, reply); all[0].Code != edit.code {
					t.Errorf("%s: %+v; want %s", name, all[0], edit.code)
				}
			}
		})
	}
}
