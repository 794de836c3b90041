package client_test

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// The tests in this file check that a node and the Go client keep the same promises about decisions from memory.

// way is a way to take and refund tokens of the key "k" in the policy "p".
type way struct {
	take   func(cost int64, maxWait time.Duration) client.Decision
	refund func(taken client.Decision) // of the take
}

// post sends JSON to the store's node.
func post[T any](t *testing.T, store *rltest.Store, path, body string) (answer T) {
	w, r := httptest.NewRecorder(), httptest.NewRequest(http.MethodPost, path, strings.NewReader(body))
	r.Header.Set("Content-Type", api.MediaJSON)
	store.ServeHTTP(w, r)
	if err := json.Unmarshal(w.Body.Bytes(), &answer); err != nil || w.Code != http.StatusOK {
		t.Errorf("%s: got %d %s (%v), want an answer", path, w.Code, w.Body, err)
	}
	return answer
}

func viaHTTP(t *testing.T, store *rltest.Store) way {
	refunds := 0
	return way{
		take: func(cost int64, maxWait time.Duration) (d client.Decision) {
			a := post[api.Decision](t, store, "/v1/take",
				fmt.Sprintf(`{"policy":"p","key":"k","cost":%d,"max_wait_ms":%d}`, cost, maxWait.Milliseconds()))
			d.Allowed, d.Source, d.Cost, d.Wait = a.Allowed, a.Source, cost, time.Duration(a.WaitMS)*time.Millisecond
			return d
		},
		refund: func(d client.Decision) {
			id := ""
			if refunds++; refunds%5 == 0 {
				id = fmt.Sprintf(`,"request_id":"r%d"`, refunds)
			}
			body := fmt.Sprintf(`{"policy":"p","key":"k","cost":%d%s}`, d.Cost, id)
			testutil.Equal(t, "refunded", post[api.RefundResponse](t, store, "/v1/refund", body).Refunded, d.Cost)
		},
	}
}

func viaTake(t *testing.T, store *rltest.Store) way {
	c := store.Client()
	return way{
		take: func(cost int64, maxWait time.Duration) client.Decision {
			d, err := c.Take(t.Context(), "p", "k", cost, client.MaxWait(maxWait))
			wantError(t, "take", err)
			return d
		},
		refund: func(d client.Decision) { wantError(t, "refund", c.Refund(t.Context(), d)) },
	}
}

func viaBatch(t *testing.T, store *rltest.Store) way {
	c, refunds := store.Client(), 0
	return way{
		take: func(cost int64, maxWait time.Duration) client.Decision {
			results, err := c.TakeBatch(t.Context(),
				[]client.Request{{Policy: "p", Key: "k", Cost: cost, MaxWait: maxWait}})
			if wantError(t, "batch", err); err != nil {
				return client.Decision{}
			}
			wantError(t, "take", results[0].Err)
			return results[0].Decision
		},
		refund: func(d client.Decision) {
			var opts []client.TakeOption
			if refunds++; refunds%5 == 0 {
				opts = append(opts, client.RequestID(fmt.Sprint("r", refunds)))
			}
			r, err := c.RefundN(t.Context(), "p", "k", d.Cost, opts...)
			wantError(t, "refund", err)
			testutil.Equal(t, "refunded", r.Refunded, d.Cost)
		},
	}
}

// inEveryWay runs a test for each way and each of the policies, which are YAML fields by the name of the case.
func inEveryWay(t *testing.T, policies map[string]string, test func(*testing.T, *rltest.Store, way)) {
	for wayName, open := range map[string]func(*testing.T, *rltest.Store) way{
		"http": viaHTTP, "take": viaTake, "batch": viaBatch,
	} {
		for name, fields := range policies {
			t.Run(wayName+"/"+name, func(t *testing.T) {
				withStore(t, "{name: p, "+fields+"}", func(t *testing.T, store *rltest.Store) {
					test(t, store, open(t, store))
				})
			})
		}
	}
}

// memoryModes returns a policy with these limits for each mode that serves takes from memory.
func memoryModes(limits string) map[string]string {
	limits = "limits: [" + limits + "], "
	return map[string]string{
		"leased": limits + "mode: leased", "soft": limits + "mode: soft", "auto": limits + "mode: auto, hot_keys: [k]",
	}
}

// takeAll takes single tokens until one is denied, and returns how many it got.
func (w way) takeAll() (n int) {
	for w.take(1, 0).Allowed {
		n++
	}
	return n
}

func TestRefundsGiveBackExactlyWhatWasTaken(t *testing.T) {
	seed := testutil.Seed(t)
	policies := memoryModes("{rate: 1000, per: 24h}")
	for mode, fields := range memoryModes("{algorithm: fixed_window, rate: 1000, per: 24h}") {
		policies[mode+"-window"] = fields
	}
	policies["strict"] = "limits: [{rate: 1000, per: 24h}]"
	inEveryWay(t, policies, func(t *testing.T, _ *rltest.Store, w way) {
		rng := rand.New(rand.NewPCG(seed, 0))
		for range testutil.SoakRounds(5, 20) { // in less time than it takes to refill a token
			var taken []client.Decision
			for range 1 + rng.IntN(20) {
				taken = append(taken, w.take(10, 0))
			}
			time.Sleep(time.Duration(rng.IntN(2)*rng.IntN(3000)) * time.Millisecond)
			for _, i := range rng.Perm(len(taken)) {
				testutil.Equal(t, "allowed", taken[i].Allowed, true)
				w.refund(taken[i])
			}
		}
		testutil.Equal(t, "tokens left", w.takeAll(), 1000)
	})
}

func TestRefundsNeverFillABucketBeyondItsBurst(t *testing.T) {
	inEveryWay(t, memoryModes("{rate: 1000, per: 24h}"), func(t *testing.T, store *rltest.Store, w way) {
		for range 30 {
			w.take(1, 0)
		}
		other := store.Client()
		for range 10 {
			post[api.RefundResponse](t, store, "/v1/refund", `{"policy":"p","key":"k","cost":7}`)
			_, err := other.RefundN(t.Context(), "p", "k", 500)
			testutil.Must(t, err)
		}
		time.Sleep(10 * time.Second)
		// Another process can't refund what a Go client has not reported yet.
		testutil.Between(t, "tokens left", w.takeAll(), 970, 1000)
	})
}

func TestOnlyHotKeysAreDecidedFromMemory(t *testing.T) {
	inEveryWay(t, memoryModes("{rate: 100000, per: 1s}"), func(t *testing.T, _ *rltest.Store, w way) {
		for _, maxWait := range []time.Duration{0, time.Second} {
			for range 10 {
				testutil.Equal(t, "the source for a quiet key", w.take(1, maxWait).Source, api.SourceStore)
				time.Sleep(2 * time.Second)
			}
			for i := range 200 { // this outruns several leases
				if d := w.take(1, maxWait); i >= 20 && d.Source == api.SourceStore {
					t.Fatalf("take %d with a maximum wait of %v went to the store", i, maxWait)
				}
			}
			for i := range 20 { // the key calms down, but is never idle
				if d := w.take(1, maxWait); i >= 10 && d.Source != api.SourceStore {
					t.Fatalf("slow take %d was decided by %q", i, d.Source)
				}
				time.Sleep(900 * time.Millisecond)
			}
		}
	})
}

// When the key becomes hot, many takes are still on their way to the cluster.
func TestOneProcessStaysWithinItsLimit(t *testing.T) {
	for mode, fields := range memoryModes("{rate: 100, per: 24h}") {
		withStore(t, "{name: p, "+fields+"}", func(t *testing.T, store *rltest.Store) {
			c := newClient(t, []string{"n0"}, withTransport(slow(store, 10*time.Millisecond)))
			remaining(t, c, "p", "k") // connects
			var allowed atomic.Int64
			var callers sync.WaitGroup
			for range 500 {
				callers.Go(func() {
					if d, _ := c.Take(t.Context(), "p", "k", 1); d.Allowed {
						allowed.Add(1)
					}
				})
				time.Sleep(997 * time.Microsecond)
			}
			callers.Wait()
			testutil.Equal(t, mode+": allowed takes", allowed.Load(), 100)
		})
	}
}

func TestWaitingTakesQueueBehindTakesFromMemory(t *testing.T) {
	inEveryWay(t, memoryModes("{rate: 1, per: 1m, burst: 100}"), func(t *testing.T, _ *rltest.Store, w way) {
		for i := range 110 {
			d := w.take(1, time.Hour)
			if want := time.Duration(max(0, i-99)) * time.Minute; !d.Allowed || (d.Wait-want).Abs() > time.Second {
				t.Fatalf("take %d: got %+v, want it to wait for %v", i, d, want)
			}
		}
	})
}

// editPolicy changes the policy "p".
func editPolicy(t *testing.T, c *client.Client, change func(*api.Policy)) {
	p, err := c.Policy(t.Context(), "p")
	testutil.Must(t, err)
	change(&p)
	_, err = c.PutPolicy(t.Context(), p)
	testutil.Must(t, err)
}

// The key rests between bursts of takes, so that its bucket can fill up while a lease is still in memory.
func TestNoEditLetsALeasedKeyExceedItsLimit(t *testing.T) {
	const rate, burst = 200, 1000
	seed := testutil.Seed(t)
	policies := map[string]string{"leased": "limits: [{rate: 200, per: 1s, burst: 1000}], mode: leased, lease_ttl: 1m"}
	inEveryWay(t, policies, func(t *testing.T, store *rltest.Store, w way) {
		rng, admin := rand.New(rand.NewPCG(seed, 0)), store.Client()
		ttls := []time.Duration{100 * time.Millisecond, time.Second, time.Minute, time.Hour}
		limits := func() []api.Limit { // the highest ones are the bound
			return []api.Limit{{Rate: rate >> rng.IntN(2), Per: api.Duration(time.Second), Burst: burst >> rng.IntN(2)}}
		}
		used, last := 0.0, time.Now() // of a bucket with the highest limits
		take := func() bool {
			allowed := w.take(5, 0).Allowed
			used, last = max(0, used-rate*time.Since(last).Seconds()), time.Now()
			if allowed {
				used += 5
			}
			if used > burst+0.01 {
				t.Fatalf("%.0f tokens have passed beyond the rate, but the burst is %d", used, burst)
			}
			return allowed
		}
		for range testutil.SoakRounds(12, 60) {
			for range rng.IntN(60) {
				take()
			}
			switch rng.IntN(6) {
			case 0:
				_, err := admin.PutOverride(t.Context(), "p",
					api.Override{Key: "k", Limits: limits(), TTL: api.Duration(3 * time.Second)})
				testutil.Must(t, err)
			case 1:
				editPolicy(t, admin, func(p *api.Policy) { p.Limits = limits() })
			default:
				editPolicy(t, admin, func(p *api.Policy) {
					p.Mode, p.LeaseTTL, p.HotKeys = api.ModeLeased, api.Duration(ttls[rng.IntN(len(ttls))]), nil
					switch rng.IntN(6) {
					case 0:
						p.Mode, p.LeaseTTL = api.ModeStrict, 0
					case 1, 2:
						p.Mode, p.HotKeys = api.ModeAuto, []string{"k", "other"}[rng.IntN(2):]
					}
				})
			}
			for range rng.IntN(60) {
				take()
			}
			store.Advance(0) // ends overrides
			time.Sleep(time.Duration(rng.IntN(10_000)) * time.Millisecond)
			for rng.IntN(2) == 0 && take() {
				for take() {
				}
			}
		}
	})
}

func TestABanOfAPrefixStopsMemoryAsSoonAsADenyOfTheKey(t *testing.T) {
	policies := memoryModes("{rate: 1, per: 8760h, burst: 1000}")
	for name := range policies {
		policies[name] += ", plans: {pro: [{burst: 1000000}]}"
	}
	inEveryWay(t, policies, func(t *testing.T, store *rltest.Store, w way) {
		admin := store.Client()
		timeToStop := func(o api.Override) time.Duration {
			testutil.Must(t, admin.SetPlan(t.Context(), "p", "k", "pro", 0))
			time.Sleep(time.Hour) // memory forgets the last round
			var d client.Decision
			for range 1000 {
				d = w.take(1, 0)
			}
			if d.Source != api.SourceLease && d.Source != api.SourceSoft {
				t.Fatalf("the source is %s, want memory", d.Source)
			}
			_, err := admin.PutOverride(t.Context(), "p", o)
			testutil.Must(t, err)
			start := time.Now()
			for w.take(1, 0).Allowed {
				time.Sleep(10 * time.Millisecond)
				synctest.Wait() // a lease's renewal can be due at the same instant
			}
			return time.Since(start)
		}
		deny, ban := timeToStop(api.Override{Key: "k", Action: "deny"}), timeToStop(api.Override{Key: "k*", Action: "ban"})
		if ban > max(deny, 1500*time.Millisecond) { // a soft bucket syncs at some moment of each second
			t.Errorf("a ban takes %v, but a deny only %v", ban, deny)
		}
	})
}

func TestNoEditLosesOrForgetsTokens(t *testing.T) {
	const burst = 100_000
	seed := testutil.Seed(t)
	policies := memoryModes("{rate: 1, per: 8760h, burst: 100000}")
	inEveryWay(t, policies, func(t *testing.T, store *rltest.Store, w way) {
		rng, admin := rand.New(rand.NewPCG(seed, 0)), store.Client()
		durations := []time.Duration{100 * time.Millisecond, time.Second, time.Minute}
		taken := int64(0)
		for range testutil.SoakRounds(10, 40) {
			editPolicy(t, admin, func(p *api.Policy) {
				d := api.Duration(durations[rng.IntN(len(durations))])
				p.LeaseTTL, p.SyncInterval, p.HotKeys = 0, 0, nil
				p.Enforcement = []string{"enforce", "enforce", "enforce", "shadow"}[rng.IntN(4)]
				switch p.Mode = []string{"leased", "leased", "soft", "soft", "strict"}[rng.IntN(5)]; p.Mode {
				case api.ModeLeased:
					p.LeaseTTL = d
				case api.ModeSoft:
					p.SyncInterval = d
				}
			})
			for range rng.IntN(100) {
				testutil.Equal(t, "allowed", w.take(1, 0).Allowed, true)
				taken++
				time.Sleep(time.Duration(rng.IntN(10)) * time.Millisecond)
			}
			time.Sleep(time.Duration(rng.IntN(2)*rng.IntN(5000)) * time.Millisecond)
		}
		time.Sleep(5 * time.Minute)
		testutil.Equal(t, "tokens left", remaining(t, admin, "p", "k"), burst-taken)
	})
}

func TestANodeAppliesAnEditToItsNextTake(t *testing.T) {
	for mode, fields := range memoryModes("{rate: 1, per: 24h, burst: 1000}") {
		t.Run(mode, func(t *testing.T) {
			withStore(t, "{name: p, "+fields+"}", func(t *testing.T, store *rltest.Store) {
				w, admin := viaHTTP(t, store), store.Client()
				for range 100 {
					w.take(1, 0)
				}
				editPolicy(t, admin, func(p *api.Policy) { p.Limits[0].Burst = 110 })
				testutil.Equal(t, "takes after the burst was lowered", w.takeAll(), 10)
				editPolicy(t, admin, func(p *api.Policy) { p.Limits[0].Burst = 200 })
				for range 50 {
					testutil.Equal(t, "allowed after the burst was raised", w.take(1, 0).Allowed, true)
				}
				editPolicy(t, admin, func(p *api.Policy) { *p = api.Policy{Name: "p", Limits: p.Limits} })
				testutil.Equal(t, "takes after the policy became strict", w.takeAll(), 40)
			})
		})
	}
}
