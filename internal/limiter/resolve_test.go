package limiter

import (
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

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
		{"peek with a request id", take("api", "k").as(wire.Peek).id("x"), api.InvalidRequest, "can't have a request_id"},
	} {
		t.Run(bad.name, func(t *testing.T) {
			c := newFakeCluster(t)
			n := c.nodes["n3"]
			_, all := n.mustDo(t, batchOf(good, bad.op, take("two", keyIn(2, 0)), bad.op, good))
			for i, res := range all {
				switch {
				case i == 1 || i == 3:
					if res.Status != wire.StatusError || res.Code != bad.code || !strings.Contains(res.Detail, bad.says) {
						t.Errorf("result %d: got %s %q, want %s with %q", i, res.Code, res.Detail, bad.code, bad.says)
					}
				case res.Status != wire.StatusAllowed:
					t.Errorf("result %d: got %+v, want it allowed", i, res)
				}
			}
			// A batch without valid operations reaches no log.
			submits, _ := c.counts()
			_, all = n.mustDo(t, batchOf(bad.op))
			if len(all) != 1 || all[0].Code != bad.code {
				t.Errorf("on its own: got %+v, want %s", all, bad.code)
			}
			if now, _ := c.counts(); now != submits {
				t.Error("the invalid operation reached a log")
			}
			// An atomic batch is refused as a whole.
			_, err := n.Do(t.Context(), atomically(batchOf(good, bad.op)), Options{})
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
	c := newFakeCluster(t)
	_, all := c.nodes["n1"].mustDo(t, batchOf(take("small", "k").as(wire.Refund).cost(50)))
	if all[0].Status != wire.StatusRefunded {
		t.Errorf("got %+v, want a refund", all[0])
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
			n.sets["api"] = policy.NewSet(wire.SetInfo{
				Policy:   "api",
				Revision: 9,
				Limits:   []wire.LimitInfo{{Name: "l", Rate: 1, PerNS: 1e9, Burst: 3}},
			})
		}, api.CostExceedsBurst},
		{"deleted", func(n *fakeNode) { delete(n.sets, "api") }, api.UnknownPolicy},
	} {
		t.Run(edit.name, func(t *testing.T) {
			c := newFakeCluster(t)
			n := c.nodes["n1"]
			single := func() *wire.Batch { return batchOf(take("api", keyIn(1, 0)).cost(5).id("r")) }
			whole := func() *wire.Batch {
				return inSession(batchOf(take("api", keyIn(1, 1)).cost(5), take("api", keyIn(1, 2))), 1)
			}
			for _, b := range []*wire.Batch{single(), whole()} {
				n.mustDo(t, b)
			}
			edit.do(n)

			_, all := n.mustDo(t, single())
			if all[0].Status != wire.StatusAllowed || !all[0].Duplicate {
				t.Errorf("the same request id: got %+v, want an allowed duplicate", all[0])
			}
			if r, all := n.mustDo(t, whole()); !r.Replayed || all[0].Status != wire.StatusAllowed || all[1].Status != wire.StatusAllowed {
				t.Errorf("the same session number: got %+v, replayed %v; want a replay with both allowed", all, r.Replayed)
			}
			for name, op := range map[string]namedOp{
				"without an id": take("api", keyIn(1, 0)).cost(5), "with a new id": take("api", keyIn(1, 0)).cost(5).id("new"),
			} {
				if _, all := n.mustDo(t, batchOf(op)); all[0].Code != edit.code {
					t.Errorf("%s: %+v; want %s", name, all[0], edit.code)
				}
			}
		})
	}
}

// The policies of a removed node are out of date.
func TestRemovedNodeRefusesEverything(t *testing.T) {
	n := newFakeCluster(t).nodes["n1"]
	n.removed.Store(true)
	b := batchOf(take("api", keyIn(1, 0)))
	_, asked := n.Do(t.Context(), b, Options{})
	_, forwarded := n.DoForwarded(t.Context(), 1, wire.AppendBatch(nil, b))
	_, _, stale := n.Limiter.StalePeek(batchOf(peek("api", keyIn(1, 0))))
	for what, err := range map[string]error{"a caller": asked, "a peer": forwarded, "a stale peek": stale} {
		if p := api.AsProblem(err); err == nil || p.Code != api.Draining || p.Outcome != api.NotApplied {
			t.Errorf("%s: %v; want draining, not applied", what, err)
		}
	}
}

func TestOutdatedCatalogServesOnlyKnownPolicies(t *testing.T) {
	n := newFakeCluster(t).nodes["n1"]
	n.outdated.Store(true)
	if _, err := n.Do(t.Context(), batchOf(take("api", keyIn(1, 0))), Options{NoForward: true}); err != nil {
		t.Error(err)
	}
	_, err := n.Do(t.Context(), batchOf(take("new", keyIn(1, 0))), Options{NoForward: true})
	wantProblem(t, err, api.NoLeader)

	stalePeek := func(policy string) error {
		_, _, err := n.Limiter.StalePeek(batchOf(peek(policy, keyIn(1, 0))))
		return err
	}
	if err := stalePeek("api"); err != nil {
		t.Error(err)
	}
	wantProblem(t, stalePeek("new"), api.NoLeader)
}

// fakeOverrides implements policy.Overrides with a map.
type fakeOverrides map[string]*policy.Set

func (e fakeOverrides) Override(key string) *policy.Set { return e[key] }

// setOverrides adds overrides to the policy "small", whose burst is 3.
func setOverrides(c *fakeCluster, keys fakeOverrides) {
	for _, n := range c.nodes {
		base := *n.sets["small"]
		base.Overrides = keys
		n.sets["small"] = &base
	}
}

func TestBatchWithOverridesIsNotSplit(t *testing.T) {
	c := newFakeCluster(t)
	vip := keyIn(1, 0)
	setOverrides(c, fakeOverrides{vip: testSet("small", 8, 1000)})
	n := c.nodes["n1"]
	b := atomically(batchOf(take("small", keyIn(1, 1)), take("small", vip).cost(900), take("small", keyIn(1, 1))))
	pl, err := n.planAndSpend(t.Context(), b, Options{})
	testutil.Must(t, err)
	testutil.Equal(t, "whole", pl.whole, true)
	testutil.Equal(t, "sets", len(pl.parts[0].sets), 2)
	testutil.Equal(t, "atomic", pl.parts[0].batch.Atomic, true)
	r, all := n.mustDo(t, b)
	if r.Commit.Index != 2 || all[1].OwnCommit || all[1].Limits[0].Remaining != 100 {
		t.Errorf("got %+v, want a single commit that leaves the override 100 tokens", all)
	}
	plain, err := n.planAndSpend(t.Context(), batchOf(take("small", keyIn(1, 1)), take("small", keyIn(1, 2))), Options{})
	if err != nil || !plain.whole || plain.parts[0].batch != plain.batch {
		t.Errorf("without overridden keys: got the plan %+v, error %v; want the original batch", plain, err)
	}
	_, err = n.Do(t.Context(), atomically(batchOf(take("small", vip).cost(1001))), Options{})
	if p := wantProblem(t, err, api.CostExceedsBurst); !strings.Contains(p.Detail, "the smallest burst of the key's override is 1000") {
		t.Errorf("got the detail %q, want it to name the override's burst", p.Detail)
	}
}

func TestStalePeekUsesOverrides(t *testing.T) {
	c := newFakeCluster(t)
	vip := keyIn(1, 0)
	setOverrides(c, fakeOverrides{vip: testSet("small", 8, 1000)})
	for key, burst := range map[string]int64{vip: 1000, keyIn(1, 1): 3} {
		reply, _, err := c.nodes["n2"].Limiter.StalePeek(batchOf(peek("small", key)))
		testutil.Must(t, err)
		_, all := decodeReply(t, reply)
		testutil.Equal(t, "the tokens of "+key, all[0].Limits[0].Remaining, burst)
	}
}

func TestAtomicBatchAcceptsOnlyTakes(t *testing.T) {
	_, err := newFakeCluster(t).nodes["n1"].Do(t.Context(), atomically(batchOf(take("api", "k"), peek("api", "k"))), Options{})
	wantProblem(t, err, api.InvalidRequest)
}
