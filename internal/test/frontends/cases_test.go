package frontends

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// eachWay runs test for each way at the same time, each with a cluster of its own.
func eachWay(t *testing.T, frontends []way, test func(*testing.T, way, *cluster, func(call) answer)) {
	var tests sync.WaitGroup // unlike t.Parallel, this lets all of them wait for a timeout at once
	for _, w := range frontends {
		tests.Go(func() {
			t.Run(w.name, func(t *testing.T) {
				c := startCluster(t)
				c.putPolicies(t)
				test(t, w, c, w.start(t, c))
			})
		})
	}
	tests.Wait()
}

// want checks an answer against a text such as "allowed" or "allowed by open".
func want(t *testing.T, what string, got answer, text string) {
	t.Helper()
	verdict, source, _ := strings.Cut(text, " by ")
	if got.verdict != verdict || got.source != "" && source != "" && got.source != source {
		t.Errorf("%s: got %v, want %s", what, got, text)
	}
}

// takesOf returns the takes of a case that a front end can send.
func takesOf(budgets string, w way) (takes []call) {
	var all []api.Budget
	for text := range strings.FieldsSeq(budgets) {
		policy, key, _ := strings.Cut(text, "/")
		all = append(all, api.Budget{Policy: policy, Key: "{k}" + key})
	}
	if w.onlyTakes && len(all) > 1 {
		return nil
	}
	for first := range all {
		takes = append(takes, call{route: "take", cost: 1, budgets: slices.Concat(all[first:], all[:first])})
	}
	return takes
}

var outages = map[string]func(*cluster){
	"without a leader": func(c *cluster) { c.leaderless.Store(true) },
	"cut off":          func(c *cluster) { c.leaderless.Store(true); c.cutOff.Store(true) },
}

func TestAllFrontEndsFollowTheSameRules(t *testing.T) {
	for name, begin := range outages {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			eachWay(t, frontends, func(t *testing.T, w way, c *cluster, send func(call) answer) {
				rows := readTable(t).Rows
				for _, row := range rows {
					row.check(t, w, send, "before the outage", row.Healthy)
				}
				begin(c)
				for _, row := range rows {
					row.check(t, w, send, "in the outage", cmp.Or(row.Except[w.name], row.Outage))
				}
			})
		})
	}
}

// A client that has met only an exempt key has never seen its policy's on_unavailable setting.
func TestAnExemptBudgetNeedsNoFallback(t *testing.T) {
	t.Parallel()
	eachWay(t, waysWithAlso, func(t *testing.T, w way, c *cluster, send func(call) answer) {
		want(t, "the open budget", send(takesOf("open", w)[0]), "allowed")
		want(t, "the exempt budget", send(takesOf("unseen/exempt", w)[0]), "allowed")
		outages["cut off"](c)
		want(t, "both", send(takesOf("open unseen/exempt", w)[0]), "allowed by open")
	})
}

func TestAPeekInAnOutagePredictsItsTake(t *testing.T) {
	t.Parallel()
	cases := map[string]string{
		"open": "allowed", "open/exempt": "allowed", "local/exempt": "allowed", "closed": "failed",
		"off": "allowed", "closed/exempt": "allowed",
		"open/banned": "denied", "local/banned": "denied", "closed/banned": "failed",
	}
	eachWay(t, peekingWays, func(t *testing.T, w way, c *cluster, send func(call) answer) {
		for budget := range cases {
			send(takesOf(budget, w)[0])
		}
		outages["cut off"](c)
		for budget, verdict := range cases {
			want(t, budget, send(takesOf(budget, w)[0]), verdict)
		}
	})
}

func TestAKeyThatHasLostItsExemptionFailsAClosedPolicyInAnOutage(t *testing.T) {
	t.Parallel()
	eachWay(t, frontends, func(t *testing.T, w way, c *cluster, send func(call) answer) {
		want(t, "while exempt", send(takesOf("closed/exempt", w)[0]), "allowed")
		_, err := c.client(t).PutOverride(t.Context(), "closed", api.Override{Key: "{k}exempt", Action: api.ActionDeny})
		testutil.Must(t, err)
		want(t, "another key", send(takesOf("closed", w)[0]), "allowed")
		outages["cut off"](c)
		want(t, "in the outage", send(takesOf("closed/exempt", w)[0]), "failed")
	})
}

func TestAKeyWithPlentyStaysInMemoryBesideRequestsWithAlso(t *testing.T) {
	t.Parallel()
	eachWay(t, waysWithAlso, func(t *testing.T, _ way, _ *cluster, send func(call) answer) {
		for _, mode := range []string{"soft", "leased"} {
			budgets := []api.Budget{{Policy: mode, Key: mode}, {Policy: "closed", Key: mode}}
			plain := call{route: "take", cost: 1, budgets: budgets[:1]}
			for range 50 {
				send(plain)
			}
			for _, route := range []string{"take", "peek"} {
				send(call{route: route, cost: 1, budgets: budgets})
				if a := send(plain); a.source == api.SourceStore {
					t.Errorf("%s: the store has decided a plain take after a %s with also", mode, route)
				}
			}
		}
	})
}

func TestARequestThatFailsInAnOutageLeavesMemoryAsItWas(t *testing.T) {
	t.Parallel()
	eachWay(t, waysWithAlso, func(t *testing.T, _ way, c *cluster, send func(call) answer) {
		take := func(cost int64, policies ...string) answer {
			c := call{route: "take", cost: cost}
			for _, policy := range policies {
				c.budgets = append(c.budgets, api.Budget{Policy: policy, Key: "k"})
			}
			return send(c)
		}
		for range 40 {
			take(10, "soft")
			take(10, "leased")
		}
		outages["cut off"](c)
		want(t, "soft with also", take(500, "soft", "closed"), "failed")
		want(t, "more than the soft bucket has", take(601, "soft"), "denied")
		want(t, "leased with also", take(500, "leased", "closed"), "failed")
		want(t, "a take from the lease", take(1, "leased"), "allowed by lease")
	})
}

// memoryCases are calls that the cluster decides, after memory has spent some of a key's tokens. "*" is that key's
// policy.
var memoryCases = []struct {
	spent   int64
	route   string
	budgets string
	cost    int64
	id      string
	want    string
	left    int64
}{
	{spent: 1000, route: "take", budgets: "* closed", cost: 900, want: "denied"},
	{spent: 700, route: "take", budgets: "* closed", cost: 300, want: "allowed"},
	{spent: 700, route: "take", budgets: "closed *", cost: 300, want: "allowed"},
	{spent: 700, route: "take", budgets: "closed *", cost: 301, want: "denied", left: 300},
	{spent: 100, route: "take", budgets: "closed *", cost: 10, want: "allowed", left: 890},
	{spent: 700, route: "reservations", budgets: "closed *", cost: 300, want: "allowed"},
	{spent: 700, route: "reservations", budgets: "closed *", cost: 301, want: "denied", left: 300},
	{spent: 700, route: "atomic", budgets: "closed *", cost: 300, want: "allowed"},
	{spent: 700, route: "atomic", budgets: "closed *", cost: 301, want: "denied", left: 300},
	{spent: 990, route: "permits", budgets: "jobs *", want: "allowed", left: 9},
	{spent: 1000, route: "permits", budgets: "jobs *", want: "denied"},
	{spent: 700, route: "peek", budgets: "closed *", want: "300", left: 300},
	{spent: 700, route: "refund", budgets: "closed *", cost: 200, want: "500", left: 500},

	// One budget less must not change the answer.
	{spent: 700, route: "take", budgets: "*", cost: 300, id: "a", want: "allowed"},
	{spent: 700, route: "take", budgets: "*", cost: 301, id: "b", want: "denied", left: 300},
	{spent: 700, route: "reservations", budgets: "*", cost: 300, want: "allowed"},
	{spent: 700, route: "reservations", budgets: "*", cost: 301, want: "denied", left: 300},
	{spent: 700, route: "atomic", budgets: "*", cost: 300, want: "allowed"},
	{spent: 700, route: "atomic", budgets: "*", cost: 301, want: "denied", left: 300},
}

func TestTheStoreKnowsWhatMemoryHasSpent(t *testing.T) {
	t.Parallel()
	eachWay(t, waysWithAlso, func(t *testing.T, _ way, _ *cluster, send func(call) answer) {
		for _, mode := range []string{"soft", "leased", "auto"} {
			for i, tc := range memoryCases {
				what, key := fmt.Sprintf("%s, %+v", mode, tc), fmt.Sprint(mode, i)
				take := func(cost int64) answer {
					return send(call{route: "take", cost: cost, budgets: []api.Budget{{Policy: mode, Key: key}}})
				}
				fromMemory := false
				for range tc.spent / 10 {
					var a answer // on a slow machine, the cluster seems far, and a short lease briefly denies
					testutil.Eventually(t, what+": a take before passes", func() bool {
						a = take(10)
						return a.verdict != "denied"
					})
					want(t, what+": a take before", a, "allowed")
					fromMemory = fromMemory || a.source != api.SourceStore
				}
				testutil.Equal(t, what+": memory has decided", fromMemory, true)

				c := call{route: tc.route, cost: tc.cost}
				if tc.id != "" {
					c.id = mode + tc.id
				}
				for policy := range strings.FieldsSeq(strings.Replace(tc.budgets, "*", mode, 1)) {
					c.budgets = append(c.budgets, api.Budget{Policy: policy, Key: key})
				}
				want(t, what, send(c), tc.want)

				if tc.left > 0 {
					want(t, what+": a take of the rest", take(tc.left), "allowed")
				}
				want(t, what+": a take beyond the limit", take(1), "denied")
			}
		}
	})
}

func TestTakesWithAndWithoutAlsoAreChargedOnceHoweverTheyInterleave(t *testing.T) {
	t.Parallel()
	const callers, takesEach = 4, 100
	eachWay(t, waysWithAlso, func(t *testing.T, _ way, _ *cluster, send func(call) answer) {
		for _, mode := range []string{"soft", "leased"} {
			budgets := []api.Budget{{Policy: mode, Key: mode}, {Policy: "closed", Key: mode}}
			var allowed atomic.Int64
			var running sync.WaitGroup
			for range callers {
				running.Go(func() {
					for i := range takesEach {
						take := call{route: "take", cost: 2, budgets: budgets[:1]}
						if i%10 == 9 {
							take.budgets = budgets
						}
						if send(take).verdict == "allowed" {
							allowed.Add(take.cost)
						}
					}
				})
			}
			running.Wait()
			want(t, mode+": the tokens left", send(call{route: "peek", budgets: budgets}), fmt.Sprint(1000-allowed.Load()))
		}
	})
}
