package limiter

import (
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func TestInvalidOperationFailsAlone(t *testing.T) {
	for _, bad := range []struct {
		name       string
		op         namedOp
		code, says string
	}{
		{"no such policy", take("nope", "k"), "unknown-policy", `"nope"`},
		{"cost over the smallest burst", take("two", "k").cost(21), "cost-exceeds-burst", "20"},
		{"peek with a request id", peek("api", "k").id("x"), "invalid-request", "can't have a request_id"},
	} {
		runInBubble(t, bad.name, func(t *testing.T, c *fakeCluster) {
			testutil.Contains(t, "detail", c.n3.run(bad.op).want(bad.code).results[0].Detail, bad.says)
			atomic := atomically(batchOf(take("api", k1), bad.op))
			testutil.Contains(t, "detail", c.n3.ask(atomic).want("failed: "+bad.code).err.Detail, "request 1: ")
			c.wantCounts(0, 0)
			c.n3.run(take("api", k1), bad.op, take("two", k2), bad.op, take("api", k1)).
				want(fmt.Sprintf("allowed 99, %s, allowed 19, %[1]s, allowed 98", bad.code))
		})
	}
}

func TestAtomicBatchAcceptsOnlyPlainTakes(t *testing.T) {
	c := newFakeCluster(t)
	c.n1.ask(atomically(batchOf(take("api", k1), peek("api", k1)))).want("failed: invalid-request")
	overdraw := take("api", k1)
	overdraw.Overdraw = true
	c.n1.ask(atomically(batchOf(take("api", k1), overdraw))).want("failed: invalid-request")
}

// The take may have been under an older revision with a larger burst.
func TestRefundMayExceedBurst(t *testing.T) {
	newFakeCluster(t).n1.run(take("small", k1).as(wire.Refund).cost(50)).want("refunded 3")
}

func TestOnlyARetryGetsItsFirstAnswerAfterAPolicyChange(t *testing.T) {
	for code, change := range map[string]func(*fakeCluster){
		"cost-exceeds-burst": func(c *fakeCluster) { c.putPolicy("api", "limits: [{rate: 3, per: 1s}]") },
		"unknown-policy":     func(c *fakeCluster) { delete(c.sets, "api") },
	} {
		runInBubble(t, code, func(t *testing.T, c *fakeCluster) {
			five := take("api", k1).cost(5)
			session := inSession(batchOf(five, take("api", k1)), 1)
			c.n1.run(five.id("r")).want("allowed 95")
			c.n1.ask(session).want("allowed 90, allowed 89")
			change(c)
			c.n1.run(five.id("r")).want("allowed 95 again")
			c.n1.ask(session).want("allowed 90 again, allowed 89 again")
			c.n1.run(five).want(code)
			c.n1.run(five.id("new")).want(code)
		})
	}
}

// The policies of a removed node are out of date.
func TestRemovedNodeRefusesEverything(t *testing.T) {
	c := newFakeCluster(t)
	c.n1.removed.Store(true)
	c.n1.run(take("api", k1)).want("failed: draining")
	c.decode(c.n1.DoForwarded(t.Context(), 1, wire.AppendBatch(nil, batchOf(take("api", k1))))).want("failed: draining")
	c.n1.stalePeek("api", k1).want("failed: draining")
}

func TestOutdatedCatalogServesOnlyKnownPolicies(t *testing.T) {
	n := newFakeCluster(t).n1
	n.outdated.Store(true)
	n.askWith(t.Context(), batchOf(take("api", k1)), Options{NoForward: true}).want("allowed 99")
	n.askWith(t.Context(), batchOf(take("new", k1)), Options{NoForward: true}).want("failed: no-leader")
	n.stalePeek("api", k1).want("state 99")
	n.stalePeek("new", k1).want("failed: no-leader")
}

func TestATakeWaitsUntilARestartedNodeHasCaughtUp(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.n1.replaying.Store(true)
		direct, forwarded := c.n1.start(time.Second, take("api", k1)), c.n2.start(time.Second, take("small", k1))
		time.Sleep(500 * time.Millisecond)
		testutil.Equal(t, "charges", c.applied(1), 0)
		c.n1.replaying.Store(false)
		direct().want("allowed 99")
		forwarded().want("allowed 2")
	})
}

// fakeOverrides implements policy.Overrides with a map.
type fakeOverrides map[string]*policy.Set

func (o fakeOverrides) LimitsFor(key string) *policy.Set { return o[key] }

// override gives keys a burst of 1,000 in the policy "small".
func (c *fakeCluster) override(keys ...string) {
	c.putPolicy("small", "limits: [{rate: 1000, per: 1s}]")
	overrides := fakeOverrides{}
	for _, key := range keys {
		overrides[key] = c.sets["small"]
	}
	c.putPolicy("small", testPolicies["small"])
	c.sets["small"].Overrides = overrides
}

func TestOverridesApplyWithoutSplittingTheBatch(t *testing.T) {
	c := newFakeCluster(t)
	vip := keyIn(1, 1)
	c.override(vip)
	c.n2.stalePeek("small", vip).want("state 1000")
	c.n2.stalePeek("small", k1).want("state 3")

	a := c.n1.run(take("small", k1), take("small", vip).cost(900), take("small", k1))
	a.want("allowed 2, allowed 100, allowed 1")
	testutil.Equal(t, "a result has its own commit", a.results[1].OwnCommit, false)
	c.n1.ask(atomically(batchOf(take("small", vip), take("small", k1))))
	testutil.Equal(t, "the rewritten batch is atomic", c.last.Batch().Atomic, true)
	plain := batchOf(take("small", k1), take("small", k1))
	c.n1.ask(plain)
	testutil.Equal(t, "the operations without overridden keys", &c.last.Batch().Ops[0], &plain.Ops[0])

	a = c.n1.run(take("small", vip).cost(1001)).want("cost-exceeds-burst")
	testutil.Contains(t, "detail", a.results[0].Detail, "the smallest burst of the key's override is 1000")
}

// During an outage, the Go client gives new keys the last limits in a reply. It may ask for them without a session.
func TestAPolicysOwnLimitsComeAfterAnOverrides(t *testing.T) {
	c := newFakeCluster(t)
	c.override(k1)
	c.sets["small"].OnUnavailable = wire.FailLocal
	for _, b := range []*wire.Batch{batchOf(peek("small", k1)), inSession(batchOf(peek("small", k1)), 1)} {
		a := c.n1.ask(b).want("state 1000")
		testutil.Equal(t, "the burst of the last limits", a.Sets[len(a.Sets)-1].Limits[0].Burst, 3)
	}
}
