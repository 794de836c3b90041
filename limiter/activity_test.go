package limiter

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/identity"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/observe/activity"
	"github.com/rlstore/rlstore/observe/activity/denials"
)

func anyPolicy(string) bool { return true }

// top merges the counts of all nodes.
func (c *fakeCluster) top(by string, n int) api.Top {
	parts := map[string]activity.TopPart{
		"n1": c.n1.recorder.Top(by, anyPolicy), "n2": c.n2.recorder.Top(by, anyPolicy),
		"n3": c.n3.recorder.Top(by, anyPolicy),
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
	wantList(t, "nodes", c.top(api.TopTaken, 1).Nodes, "n1", "n2", "n3")
	wantList(t, "counted by the node that forwarded", c.n2.recorder.Top(api.TopTaken, anyPolicy).Keys)
}

func TestTopAddsTheDenialsThatAFollowerRepeats(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.putPolicy("p", "{limits: [{rate: 3, per: 1h}], remember_denials: 1s}")
		for range 103 {
			c.n2.run(take("p", k1))
		}
		for _, by := range []string{api.TopTaken, api.TopDenied} {
			wantList(t, "by "+by, c.top(by, 20).Keys, api.TopKey{Policy: "p", Key: k1, Taken: 3, Denied: 100})
		}
	})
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

func TestOnlyTheCauseOfADenialGetsTheBlame(t *testing.T) {
	a, b := "{"+k1+"}a", "{"+k1+"}b"
	waiting := func(o namedOp, d time.Duration) namedOp { o.MaxWaitMS = d.Milliseconds(); return o }
	for name, tc := range map[string]struct {
		before, batch []namedOp
		want          string
	}{
		"another policy": {
			[]namedOp{take("big", a).cost(60), take("tight", b).cost(60)},
			[]namedOp{take("big", a).cost(60), take("tight", b).cost(60)}, "tight b default: 40 for 60",
		},
		"the same key twice": {
			[]namedOp{take("tight", a).cost(30)},
			[]namedOp{take("tight", a).cost(40), take("tight", b).cost(40), take("tight", a).cost(40)},
			"tight a default: 30 for 40",
		},
		"a pool": {
			[]namedOp{take("pooled", a).cost(30)},
			[]namedOp{take("pooled", a).cost(40), take("pooled", b).cost(40)}, "pooled b pool: 30 for 40",
		},
		"a take that may wait": {
			[]namedOp{take("tight", a).cost(100), take("tight", b).cost(100)},
			[]namedOp{waiting(take("tight", a), time.Hour), waiting(take("tight", b).cost(50), time.Hour)},
			"tight b default: 0 for 50",
		},
		"a policy in shadow": {
			[]namedOp{take("trial", a).cost(50), take("tight", b).cost(60)},
			[]namedOp{take("trial", a).cost(10), take("tight", b).cost(60)}, "tight b default: 40 for 60",
		},
		"a block": {
			[]namedOp{take("login", b).cost(60)},
			[]namedOp{take("login", a).cost(60), take("login", b).cost(60)}, "login b default: 40 for 60",
		},
		"a cost above a burst, in shadow": {
			nil, []namedOp{take("trial", a).cost(60)}, "trial a small: 50 for 60",
		},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(t *testing.T, c *fakeCluster) {
				const hundred = "[{rate: 100, per: 24h}]"
				c.putPolicy("big", "limits: [{rate: 200, per: 24h}]")
				c.putPolicy("tight", "limits: "+hundred)
				c.putPolicy("login", "{block_for: 1h, limits: "+hundred+"}")
				c.putPolicy("pooled", "{limits: [{name: own, rate: 90, per: 24h}], pool: [{name: pool, rate: 100, per: 24h}]}")
				c.putPolicy("trial",
					"{enforcement: shadow, limits: [{name: large, rate: 99, per: 24h}, {name: small, rate: 50, per: 24h}]}")
				for _, op := range tc.before {
					c.n1.run(op)
				}
				batch := atomically(batchOf(tc.batch...))
				reply, err := c.n1.Do(t.Context(), identity.Admin{}, batch, Options{})
				testutil.Must(t, err)

				log, metrics := denials.NewLog(t.TempDir(), 1<<20), prometheus.NewRegistry()
				recorder := activity.NewRecorder(activity.Config{Denials: log, Registerer: metrics})
				recorder.Answered(api.Caller{}, batch, reply, time.Now())
				found, err := log.Search(t.Context(), api.DenialQuery{Limit: 10}, nil, anyPolicy)
				testutil.Must(t, err)
				if len(found.Denials) != 1 {
					t.Fatalf("got %+v, want one denial", found.Denials)
				}
				d := found.Denials[0]
				testutil.Equal(t, "the denial", fmt.Sprintf("%s %s %s: %d for %d",
					d.Policy, d.Key[len(d.Key)-1:], d.LimitName, d.Remaining, d.Cost), tc.want)
				top := slices.DeleteFunc(c.top(api.TopDenied, 20).Keys, func(k api.TopKey) bool { return k.Denied == 0 })
				if len(top) != 1 || top[0].Policy != d.Policy || top[0].Key != d.Key || top[0].Denied != 1 {
					t.Errorf("most denied: %+v", top)
				}
				testutil.Equal(t, "aborted takes", abortedIn(t, metrics), len(tc.batch)-1)
			})
		})
	}
}

func abortedIn(t *testing.T, metrics prometheus.Gatherer) (n int) {
	families, err := metrics.Gather()
	testutil.Must(t, err)
	for _, f := range families {
		for _, m := range f.Metric {
			for _, l := range m.Label {
				if l.GetValue() == "aborted" {
					n += int(m.Counter.GetValue())
				}
			}
		}
	}
	return n
}

func TestADenialThatTheNodeResendsIsRecordedOnce(t *testing.T) {
	denied, other := take("small", k1), take("api", k1)
	for name, batch := range map[string]*wire.Batch{
		"no request id": batchOf(denied),
		"a request id":  batchOf(denied.id("a"), other.id("b")),
		"atomic":        atomically(batchOf(denied.id("a"), other.id("b"))),
		"a session":     inSession(batchOf(denied, other), 1),
	} {
		for _, f := range []fault{appliedInSilence, claimedForever, noFault} {
			for _, node := range []string{"n1", "n3"} {
				runInBubble(t, fmt.Sprintf("%s, %s, at %s", name, f, node), func(t *testing.T, c *fakeCluster) {
					log := denials.NewLog(t.TempDir(), 1<<20)
					for _, n := range c.nodes {
						n.recorder = activity.NewRecorder(activity.Config{LimitSet: n.LimitSet, Denials: log})
					}
					c.n1.run(denied.cost(3))
					c.injectFaults(1, f)
					time.AfterFunc(time.Millisecond, func() { c.setLeader(1, "n2") })
					testutil.Equal(t, "error", c.nodes[node].ask(batch).err, nil)
					if name != "no request id" {
						testutil.Equal(t, "error", c.nodes[node].ask(batch).err, nil) // the caller's own retry doesn't count
					}
					found, err := log.Search(t.Context(), api.DenialQuery{Limit: 10}, nil, anyPolicy)
					testutil.Must(t, err)
					var got []string
					for _, d := range found.Denials {
						got = append(got, fmt.Sprint(d.Policy, " ", d.Key, " ", d.Count))
					}
					wantList(t, "the denials", got, "small "+k1+" 1")
				})
			}
		}
	}
}
