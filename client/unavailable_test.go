package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/test/identity"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

const rules = `
name: closed
limits: [{rate: 10, per: 1s}]
---
name: open
limits: [{rate: 10, per: 1s}]
on_unavailable: open
---
name: local
limits: [{rate: 10, per: 1s}]
on_unavailable: local
---
name: leased
limits: [{rate: 100, per: 1s}]
mode: leased
on_unavailable: local
---
name: soft
limits: [{rate: 100, per: 1s}]
mode: soft
`

func TestFallbackIgnoresCanceledTakes(t *testing.T) {
	withStore(t, rules, func(t *testing.T, store *rltest.Store) {
		c := store.Client()
		mustTake(t, c, "open", "k")
		store.SetOutage(rltest.NoLeader)
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(100*time.Millisecond, cancel)
		if d, err := c.Take(ctx, "open", "k", 1); !errors.Is(err, context.Canceled) {
			t.Errorf("canceled: got %+v, %v; want Canceled", d, err)
		}
		ctx, cancel = context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		if d, err := c.Take(ctx, "open", "k", 1); err != nil || d.Source != "open" {
			t.Errorf("out of time: got %+v, %v; want source open", d, err)
		}
	})
}

// duringOutage runs test with a client that used the key "seen" before the cluster lost its leader.
func duringOutage(t *testing.T, test func(*testing.T, *client.Client)) {
	withStore(t, rules, func(t *testing.T, store *rltest.Store) {
		c := store.Client(client.WithTimeout(time.Second))
		for _, p := range []string{"open", "local", "leased", "soft"} {
			for range 4 {
				mustTake(t, c, p, "seen")
			}
		}
		store.SetOutage(rltest.NoLeader)
		test(t, c)
	})
}

func TestFallbacksDecideTakesDuringAnOutage(t *testing.T) {
	duringOutage(t, func(t *testing.T, c *client.Client) {
		sources := map[string]string{"open": "open", "local": "local", "leased": "local", "soft": "soft"}
		for _, key := range []string{"seen", "new"} {
			for policy, want := range sources {
				for range 2 {
					d, err := c.Take(t.Context(), policy, key, 1)
					leftInLease := policy == "leased" && key == "seen" && d.Source == "lease"
					if err != nil || !d.Allowed || d.Source != want && !leftInLease {
						t.Errorf("policy %s, key %s: got %+v, %v; want it allowed by %q", policy, key, d, err, want)
					}
					if d.Source == "local" && d.Commit.Index != 0 {
						t.Errorf("policy %s: a local decision has the commit %+v, want none", policy, d.Commit)
					}
				}
			}
			if _, err := c.Take(t.Context(), "closed", key, 1); !errors.Is(err, client.ErrUnavailable) {
				t.Errorf("closed: got %v, want ErrUnavailable", err)
			}
		}
	})
}

func TestFallbacksDecideEachRequestOfABatch(t *testing.T) {
	duringOutage(t, func(t *testing.T, c *client.Client) {
		results, err := c.TakeBatch(t.Context(), []client.Request{
			{Policy: "open", Key: "a"}, {Policy: "closed", Key: "b"},
			{Policy: "local", Key: "new"}, {Policy: "soft", Key: "c"},
		})
		testutil.Must(t, err)
		for i, want := range []string{"open", "", "local", "soft"} {
			if results[i].Source != want || (results[i].Err == nil) != (want != "") {
				t.Errorf("request %d: got %+v, want source %q", i, results[i], want)
			}
		}
	})
}

func TestRefundsOfUnchargedTakesNeedNoStore(t *testing.T) {
	duringOutage(t, func(t *testing.T, c *client.Client) {
		for _, policy := range []string{"open", "local"} {
			d, err := c.Take(t.Context(), policy, "k", 1)
			if err := errors.Join(err, c.Refund(t.Context(), d)); err != nil || !d.Allowed {
				t.Errorf("%s: got %+v, %v; want it allowed and refunded", policy, d, err)
			}
		}
	})
}

func TestFallbacksIgnoreResetsAndAtomicBatches(t *testing.T) {
	duringOutage(t, func(t *testing.T, c *client.Client) {
		if err := c.Reset(t.Context(), "open", "a"); !errors.Is(err, client.ErrUnavailable) {
			t.Errorf("reset: got %v, want ErrUnavailable", err)
		}
		results, err := c.TakeBatch(t.Context(), []client.Request{{Policy: "open", Key: "a"}}, client.Atomic())
		testutil.Must(t, err)
		wantError(t, "atomic batch", results[0].Err, client.ErrUnavailable)
	})
}

// A node without a leader still sends the on_unavailable settings of policies. So they work in a client that
// starts during an outage.
func TestFallbacksFromNodeWithoutLeader(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		set := func(policy string, revision uint64, rule wire.Fallback) wire.LimitSet {
			return wire.LimitSet{Policy: policy, Revision: revision, OnUnavailable: rule,
				Limits: []wire.Limit{{Name: "only", Rate: 1, PerNS: int64(time.Hour), Burst: 2}}}
		}
		told := []wire.LimitSet{
			set("local", 7, wire.FailLocal),
			set("closed", 8, wire.FailClosed),
			set("local", 6, wire.FailOpen),
			set("closed", 5, wire.FailOpen),
		}
		p := api.NewProblem(api.NoLeader, "nobody leads")
		for i := range told { // the older revisions come from a node that lags
			p.Policies = wire.AppendLimitSet(p.Policies, &told[i])
		}
		p.Policies = append(p.Policies, "trailing bytes that are no policy"...)
		f.always(fault{problem: p})
		c := f.client(client.WithTimeout(time.Second), client.WithUnavailable(client.Open))
		long, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		began := time.Now()
		for i, allowed := range []bool{true, true, false} {
			d, err := c.Take(long, "local", "k", 1)
			testutil.Must(t, err)
			testutil.Equal(t, fmt.Sprintf("take %d is allowed", i), d.Allowed, allowed)
			testutil.Equal(t, "source", d.Source, "local")
			testutil.Equal(t, "revision", d.PolicyRevision, 7)
		}
		if d := time.Since(began); d > 1100*time.Millisecond { // the breaker fails the others at once
			t.Errorf("three takes took %v, want one timeout of 1s", d)
		}
		if d, err := c.Take(t.Context(), "closed", "k", 1); !errors.Is(err, client.ErrUnavailable) {
			t.Errorf("closed: got %+v, %v; want ErrUnavailable", d, err)
		}
		if d, err := c.Take(t.Context(), "never told", "k", 1); err != nil || d.Source != "open" {
			t.Errorf("never told: got %+v, %v; want source open", d, err)
		}
	})
}

func TestAFallbackThatArrivesAfterTheTimeoutEndsTheWait(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		withRule := rejection(api.NoLeader, 0)
		withRule.problem.Policies = wire.AppendLimitSet(nil, &wire.LimitSet{
			Policy: "api", Revision: 9, OnUnavailable: wire.FailOpen,
			Limits: []wire.Limit{{Name: "l", Rate: 1, PerNS: 1e9, Burst: 1}},
		})
		c := f.client(client.WithTimeout(time.Second))
		wantAllowed(t, c, "k")             // the policy has no rule yet
		f.next(silence, withRule, silence) // the first attempt ends after 2s
		start := time.Now()
		wantAllowed(t, c, "k")
		if d := time.Since(start); d > 2500*time.Millisecond {
			t.Errorf("the take took %v, want about 2s", d)
		}
	})
}

func TestFallbacksDoNotApplyToACallerOverItsQuota(t *testing.T) {
	for name, overQuota := range map[string]fault{
		"batch": rejection(api.TooManyRequests, time.Second), "item": {refuseItems: api.TooManyRequests},
	} {
		runWithFake(t, name, func(t *testing.T, f *fake) {
			c := f.client(client.WithUnavailable(client.Open))
			f.always(overQuota)
			for range 10 { // long enough for the breaker to open
				if err := takeWithin(time.Hour, c, "k"); !errors.Is(err, client.ErrUnavailable) {
					t.Fatalf("got %v, want ErrUnavailable", err)
				}
				time.Sleep(time.Second)
			}
		})
	}
}

// Without any answer from a node, the client does not know the policy's rule.
func TestDefaultRuleAppliesToUnknownPolicies(t *testing.T) {
	withStore(t, rules, func(t *testing.T, store *rltest.Store) {
		store.SetOutage(rltest.NoLeader)
		for rule, want := range map[client.Rule]string{client.Closed: "", client.Open: "open"} {
			c := store.Client(client.WithTimeout(time.Second), client.WithUnavailable(rule))
			began := time.Now()
			for range 100 {
				d, err := c.Take(t.Context(), "local", "k", 1)
				if d.Source != want || (err == nil) != (want != "") {
					t.Fatalf("rule %v: got %+v, %v; want source %q", rule, d, err, want)
				}
			}
			if d := time.Since(began); d > 1100*time.Millisecond {
				t.Errorf("a hundred calls took %v, want one timeout of 1s", d)
			}
		}
	})
}

func TestAnIdleClientNoticesThatAPolicyIsEnforcedAgain(t *testing.T) {
	withStore(t, rules, func(t *testing.T, store *rltest.Store) {
		c, admin := store.Client(), store.Client()
		for range 2 {
			_, err := admin.SetEnforcement(t.Context(), api.EnforcementOff)
			testutil.Must(t, err)
			testutil.Equal(t, "source", mustTake(t, c, "closed", "k").Source, api.SourceOff)
			time.Sleep(time.Minute)
			_, err = admin.SetEnforcement(t.Context(), api.EnforcementEnforce)
			testutil.Must(t, err)
			time.Sleep(6 * time.Second) // the documented bound is five

			store.SetOutage(rltest.NoLeader)
			_, err = c.Take(t.Context(), "closed", "k", 1)
			testutil.ErrorIs(t, "a take in an outage", err, client.ErrUnavailable)
			store.SetOutage(rltest.Healthy)
			time.Sleep(time.Minute)
		}
	})
}

// mustOverride gives a key its own daily limit.
func mustOverride(t *testing.T, c *client.Client, policy, key string, rate int64) {
	t.Helper()
	limits := []api.Limit{{Rate: rate, Per: api.Duration(24 * time.Hour)}}
	_, err := c.PutOverride(t.Context(), policy, api.Override{Key: key, Limits: limits})
	testutil.Must(t, err)
}

func TestLocalBucketsOfNewKeysFollowThePolicy(t *testing.T) {
	const policy = "{name: local, limits: [{rate: 10, per: 24h}], on_unavailable: local}"
	withStore(t, policy, func(t *testing.T, store *rltest.Store) {
		c, ctx := store.Client(), t.Context()
		// The client's first reply has neither the policy's limits nor its enforcement.
		mustOverride(t, c, "local", "vip", 1000)
		_, err := c.SetEnforcement(ctx, api.EnforcementShadow)
		testutil.Must(t, err)
		mustTake(t, c, "local", "vip")
		_, err = c.SetEnforcement(ctx, api.EnforcementEnforce)
		testutil.Must(t, err)
		mustTake(t, c, "local", "ordinary")

		store.SetOutage(rltest.NoLeader)
		peek := []adapter.Request{{Policy: "local", Op: wire.Op{Kind: wire.Peek, Key: "peeked"}}}
		testutil.Equal(t, "a peek is allowed", adapter.StoreOf(c).Decide(ctx, identity.Admin{}, peek)[0].Allowed, true)
		wantNewLocalBucket := func(key string, opts ...client.TakeOption) {
			d, err := c.Take(ctx, "local", key, 1, opts...)
			testutil.Must(t, err)
			testutil.Equal(t, key+": source", d.Source, api.SourceLocal)
			testutil.Equal(t, key+": tokens left", d.Remaining, 9)
		}
		wantNewLocalBucket("new")
		wantNewLocalBucket("peeked")
		wantNewLocalBucket("anonymous", client.Anonymous())
	})
}

func TestAnOverrideDoesNotApplyToOtherKeysInAnOutage(t *testing.T) {
	for _, setting := range []string{"on_unavailable: local", "mode: soft"} {
		policy := "{name: api, limits: [{rate: 10, per: 24h}], " + setting + "}"
		for _, keys := range [][]string{{"vip"}, {"ordinary", "vip"}} {
			withStore(t, policy, func(t *testing.T, store *rltest.Store) {
				c := store.Client(client.WithTimeout(time.Second))
				mustOverride(t, c, "api", "vip", 1000)
				for _, key := range keys {
					mustTake(t, c, "api", key)
				}
				store.SetOutage(rltest.NoLeader)
				testutil.Equal(t, setting+": limit of a new key", mustTake(t, c, "api", "new").Limit, 10)
				testutil.Equal(t, setting+": limit of the override's key", mustTake(t, c, "api", "vip").Limit, 1000)
			})
		}
	}
}

func TestSoftBucketDoesNotDecideTakesWithOptions(t *testing.T) {
	const policy = "{name: api, mode: soft, on_unavailable: closed, limits: [{name: tokens, rate: 100, per: 1s}]}"
	withStore(t, policy, func(t *testing.T, store *rltest.Store) {
		c := store.Client()
		wantAllowed(t, c, "k")
		store.SetOutage(rltest.NoLeader)
		costs := map[string]int64{"tokens": 50}
		for name, opt := range map[string]client.TakeOption{
			"Costs":     client.Costs(costs),
			"RequestID": client.RequestID("r"),
		} {
			if d, err := c.Take(t.Context(), "api", "k", 1, opt); !errors.Is(err, client.ErrUnavailable) {
				t.Errorf("%s: got %+v, %v; want ErrUnavailable", name, d, err)
			}
		}
		for _, want := range []error{nil, client.ErrUnavailable} { // only the cluster can charge a denial
			if d, err := c.Take(t.Context(), "api", "k", 60, client.Overdraw()); !errors.Is(err, want) {
				t.Errorf("Overdraw: got %+v, %v; want the error %v", d, err, want)
			}
		}
		results, err := c.TakeBatch(t.Context(), []client.Request{{Policy: "api", Key: "k", Costs: costs}})
		if err != nil || !errors.Is(results[0].Err, client.ErrUnavailable) {
			t.Errorf("batch: got %+v, %v; want a result with ErrUnavailable", results, err)
		}
	})
}

func TestNewClientFailsOpenAfterItsTimeout(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		down := roundTripper(func(*http.Request) (*http.Response, error) { return nil, io.ErrUnexpectedEOF })
		c := newClient(t, []string{"n1"}, withTransport(down),
			client.WithTimeout(time.Second), client.WithUnavailable(client.Open))
		began := time.Now()
		wantAllowed(t, c, "k")
		testutil.Equal(t, "the take's duration", time.Since(began), time.Second)
	})
}

func TestIdleTimeDoesNotCountAsOutage(t *testing.T) {
	const policy = "{name: api, limits: [{rate: 10, per: 1s}], on_unavailable: open, on_unavailable_for: 1m}"
	withStore(t, policy, func(t *testing.T, store *rltest.Store) {
		c := store.Client()
		for range 2 {
			wantAllowed(t, c, "k")
			time.Sleep(time.Hour)
			store.SetOutage(rltest.NoLeader)
			wantAllowed(t, c, "k")
			time.Sleep(time.Minute)
			_, err := c.Take(t.Context(), "api", "k", 1)
			testutil.ErrorIs(t, "a take after a minute of outage", err, client.ErrUnavailable)
			store.SetOutage(rltest.Healthy)
			time.Sleep(time.Minute)
		}
	})
}

func TestLocalPeekSaysWhetherATakeWouldBeAllowed(t *testing.T) {
	const policy = "{name: api, limits: [{rate: 3, per: 24h}], on_unavailable: local}"
	withStore(t, policy, func(t *testing.T, store *rltest.Store) {
		c := store.Client()
		mustTake(t, c, "api", "k")
		store.SetOutage(rltest.NoLeader)
		for cost, want := range map[int64]bool{2: true, 3: false} {
			peek := adapter.Request{Policy: "api", Op: wire.Op{Kind: wire.Peek, Key: "k", Cost: cost}}
			a := adapter.StoreOf(c).Decide(t.Context(), identity.Admin{}, []adapter.Request{peek})[0]
			if a.Err != nil || a.Allowed != want {
				t.Errorf("cost %d: got %+v, want allowed=%v", cost, a, want)
			}
		}
	})
}

// Otherwise, a loop that takes until it gets an error would run forever, and without a limit.
func TestFallbackDoesNotApplyIfTheContextHadAlreadyEnded(t *testing.T) {
	c := rltest.New(t, rules).Client()
	mustTake(t, c, "open", "k")
	ctx, cancel := context.WithTimeout(t.Context(), 0)
	defer cancel()
	if d, err := c.Take(ctx, "open", "k", 1); !errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %+v and error %v, want DeadlineExceeded", d, err)
	}
}

func TestFallbackExpiresForImpatientCallers(t *testing.T) {
	const policy = "{name: api, limits: [{rate: 1000, per: 1s}], mode: %s, " +
		"on_unavailable: open, on_unavailable_for: 1s}"
	for _, mode := range []string{"strict", "leased"} {
		withStore(t, fmt.Sprintf(policy, mode), func(t *testing.T, store *rltest.Store) {
			c := store.Client()
			mustTake(t, c, "api", "k")
			store.SetOutage(rltest.NoLeader)
			for start := time.Now(); takeWithin(50*time.Millisecond, c, "k") == nil; time.Sleep(10 * time.Millisecond) {
				if time.Since(start) > 1200*time.Millisecond {
					t.Fatalf("%s: the rule still applies after %v", mode, time.Since(start))
				}
			}
		})
	}
}

func TestHotKeyKeepsItsLevelInAnOutage(t *testing.T) {
	const policy = "{name: api, limits: [{rate: 10, per: 1h}], mode: auto, hot_keys: [hot], on_unavailable: local}"
	withStore(t, policy, func(t *testing.T, store *rltest.Store) {
		c := store.Client()
		mustTake(t, c, "api", "cold")
		for range 12 {
			mustTake(t, c, "api", "hot")
		}
		store.SetOutage(rltest.NoLeader)
		for range 3 {
			time.Sleep(2 * time.Second)
			if d, err := c.Take(t.Context(), "api", "hot", 1); err != nil || d.Allowed {
				t.Errorf("got %+v, %v; want a denial", d, err)
			}
		}
	})
}

func TestFallbacksDecideAllPartsOfALargeBatch(t *testing.T) {
	duringOutage(t, func(t *testing.T, c *client.Client) {
		requests := slices.Repeat([]client.Request{{Policy: "open", Key: "k"}}, api.MaxBatch+1)
		results, err := c.TakeBatch(t.Context(), requests)
		testutil.Must(t, err)
		testutil.Equal(t, "source of the last take", results[api.MaxBatch].Source, api.SourceOpen)
	})
}

func TestAPolicyFailsOpenOnlyWhileItIsInShadowMode(t *testing.T) {
	const policy = "{name: p, limits: [{rate: 10, per: 24h}], enforcement: shadow}"
	withStore(t, policy, func(t *testing.T, store *rltest.Store) {
		c := store.Client()
		mustTake(t, c, "p", "k")
		store.SetOutage(rltest.NoLeader)
		testutil.Equal(t, "the source", mustTake(t, c, "p", "new").Source, api.SourceOpen)

		store.SetOutage(rltest.Healthy)
		enforced := api.Policy{Name: "p", Limits: []api.Limit{{Rate: 10, Per: api.Duration(24 * time.Hour)}}}
		_, err := store.Client().PutPolicy(t.Context(), enforced)
		testutil.Must(t, err)
		time.Sleep(time.Minute) // virtual time, in which c is idle
		store.SetOutage(rltest.NoLeader)
		_, err = c.Take(t.Context(), "p", "k", 1)
		testutil.Equal(t, "a take of the enforced policy fails", errors.Is(err, client.ErrUnavailable), true)
	})
}

func TestACachedBanAppliesInAnOutageOnlyWhileItsPolicyIsEnforced(t *testing.T) {
	const policy = "{name: p, limits: [{rate: 10, per: 24h}], on_unavailable: open}"
	for enforcement, isAllowed := range map[string]bool{
		api.EnforcementEnforce: false, api.EnforcementShadow: true, api.EnforcementOff: true,
	} {
		t.Run(enforcement, func(t *testing.T) {
			withStore(t, policy, func(t *testing.T, store *rltest.Store) {
				c, admin := store.Client(), store.Client()
				_, err := admin.Ban(t.Context(), "p", "banned")
				testutil.Must(t, err)
				testutil.Equal(t, "allowed before the edit", mustTake(t, c, "p", "banned").Allowed, false)

				_, err = admin.PutPolicy(t.Context(), api.Policy{
					Name: "p", OnUnavailable: api.FailOpen, Enforcement: enforcement,
					Limits: []api.Limit{{Rate: 20, Per: api.Duration(24 * time.Hour)}},
				})
				testutil.Must(t, err)
				mustTake(t, c, "p", "other") // its response has the new revision
				store.SetOutage(rltest.NoLeader)
				testutil.Equal(t, "allowed in the outage", mustTake(t, c, "p", "banned").Allowed, isAllowed)
			})
		})
	}
}

func TestAnOverrideInShadowModeOpensNoOtherKey(t *testing.T) {
	withStore(t, "{name: p, limits: [{rate: 10, per: 24h}]}", func(t *testing.T, store *rltest.Store) {
		c := store.Client()
		trial := []api.Limit{{Rate: 5, Per: api.Duration(24 * time.Hour), Enforcement: api.EnforcementShadow}}
		_, err := c.PutOverride(t.Context(), "p", api.Override{Key: "trial", Limits: trial})
		testutil.Must(t, err)
		mustTake(t, c, "p", "trial")
		store.SetOutage(rltest.NoLeader)
		_, err = c.Take(t.Context(), "p", "other", 1)
		testutil.Equal(t, "another key's take fails", errors.Is(err, client.ErrUnavailable), true)
	})
}
