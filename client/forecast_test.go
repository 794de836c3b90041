package client_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func randomLimits(rng *rand.Rand) string {
	var limits []string
	for i := range 1 + rng.IntN(3) {
		kind := []string{fmt.Sprint("burst: ", 3+rng.IntN(8)), "algorithm: fixed_window", "algorithm: sliding_window"}
		limits = append(limits, fmt.Sprintf("{name: l%d, rate: %d, per: %ds, %s}",
			i, 3+rng.IntN(8), 1+rng.IntN(6), kind[rng.IntN(len(kind))]))
	}
	return "{name: p, limits: [" + strings.Join(limits, ", ") + "]}"
}

// The same calls stand in a line for one key, and get their turns straight from the cluster for another.
func TestALineGivesEachCallTheTurnThatTheStoreWould(t *testing.T) {
	seed := testutil.Seed(t)
	for round := range testutil.SoakRounds(100, 2000) {
		rng := rand.New(rand.NewPCG(seed, round))
		policy, cost := randomLimits(rng), 1+rng.Int64N(3)
		upTo := func(seconds int) time.Duration { return time.Duration(1+rng.IntN(10*seconds)) * 101 * time.Millisecond }
		inWorkshop(t, policy, func(w *workshop) {
			defer w.jobs.Wait()
			for wave := range 1 + rng.IntN(3) {
				w.sleep(upTo(5))
				maxWait := upTo(20)
				for job := range 1 + rng.IntN(20) {
					want, err := w.c.Take(w.Context(), "p", "store", cost, client.MaxWait(maxWait))
					testutil.Must(w, err)
					if !want.Allowed && want.RetryAfter <= 2*time.Millisecond {
						return // a line knows times only to the millisecond, so it can't tell
					}
					w.jobs.Go(func() {
						start := time.Now()
						got, err := w.c.TakeAndWait(w.Context(), "p", "line", cost, maxWait)
						late := time.Since(start) - want.Wait
						if err != nil || got.Allowed != want.Allowed || got.Allowed && late.Abs() > 2*time.Millisecond {
							w.Errorf("round %d, %s, cost %d: job %d.%d with %v got %t after %v, want %t after %v: %v", round,
								policy, cost, wave, job, maxWait, got.Allowed, time.Since(start), want.Allowed, want.Wait, err)
						}
					})
					synctest.Wait()
				}
			}
		})
	}
}

func TestBacklogsKeepTheirPaceInAnOutageThatFailsOpen(t *testing.T) {
	for _, limit := range []string{"burst: 1", "algorithm: fixed_window", "algorithm: sliding_window"} {
		policy := "{name: p, on_unavailable: open, limits: [{name: day, rate: 9000, per: 24h}, {rate: 10, per: 1s, name: s, "
		for processes := 1; processes <= 2; processes++ {
			inWorkshop(t, policy+limit+"}]}", func(w *workshop) {
				all := []*workshop{w, w.rival()}[:processes]
				for _, p := range all {
					p.addAll(300, 31*time.Second)
				}
				w.sleep(6 * time.Second)
				w.store.SetOutage(rltest.NoLeader)
				var starts []time.Duration
				for _, p := range all {
					p.jobs.Wait()
					p.wantAllInOrder(300 - len(p.denied))
					starts = append(starts, p.starts...)
				}
				slices.Sort(starts)
				what := fmt.Sprintf("%s, %d processes: ", limit, processes)
				testutil.Between(w, what+"the jobs that have started", len(starts), 220, 299)
				inASecond := 10 + 2*(processes-1) // processes can't coordinate
				for i := inASecond; i < len(starts); i++ {
					testutil.Between(w, what+"a second's jobs", starts[i]-starts[i-inASecond], 998*time.Millisecond, time.Minute)
				}
			})
		}
	}
}

func TestALimitThatCannotDenyHoldsNobodyBack(t *testing.T) {
	for _, policy := range []string{
		"limits: [{algorithm: fixed_window, rate: 1, per: month, keep: 1, overage: true}]",
		"limits: [{rate: 1, per: 1h}], enforcement: shadow",
		`limits: [{rate: 1, per: 1h}], enforcement: "off"`,
	} {
		inWorkshop(t, "{name: p, "+policy+"}", func(w *workshop) {
			w.link.back.Store(int64(100 * time.Millisecond))
			w.addAll(200, 2*time.Hour)
			for range 200 {
				w.jobs.Go(func() {
					r, err := w.c.Reserve(w.Context(), "p", "other", 1, client.MaxWait(time.Hour))
					testutil.Equal(w, "a reservation is allowed", err == nil && r.Allowed, true)
				})
			}
			w.jobs.Wait()
			testutil.Equal(w, "the jobs that have started", len(w.starts), 200)
			testutil.Between(w, policy, time.Since(w.began), 0, time.Second)
		})
	}
}

func TestAHopelessReservationIsDeniedAtOnce(t *testing.T) {
	const policy = `{name: p, limits: [{name: text, rate: 100, per: 1s}, {name: images, rate: 1, per: 24h}],
		plans: {closed: [{name: images, rate: 0}], hourly: [{name: images, rate: 24, burst: 1}]}}`
	for plan, want := range map[string]time.Duration{"": 0, "closed": 0, "ban": 0, "hourly": 0} {
		inWorkshop(t, policy, func(w *workshop) {
			if plan == "ban" {
				_, err := w.c.Ban(w.Context(), "p", "k")
				testutil.Must(w, err)
			} else if plan != "" {
				testutil.Must(w, w.c.SetPlan(w.Context(), "p", "k", plan, 0))
			}
			_, err := w.c.Take(w.Context(), "p", "k", 1)
			testutil.Must(w, err)
			requests := w.requestsDuring(func() {
				r, err := w.c.Reserve(w.Context(), "p", "k", 1, client.MaxWait(10*time.Minute))
				testutil.Equal(w, plan, fmt.Sprint(r.Allowed, time.Since(w.began), err), fmt.Sprint(false, want, nil))
			})
			testutil.Between(w, "its requests", requests, 1, 200)
		})
	}
}

func TestAReservationDoesNotInheritRarePolls(t *testing.T) {
	inWorkshop(t, "{name: p, limits: [{rate: 5, per: 1h}]}", func(w *workshop) {
		w.c.Reserve(w.Context(), "p", "k", 3)
		w.jobs.Go(func() { w.c.Reserve(w.Context(), "p", "k", 4, client.MaxWait(12*time.Second)) })
		synctest.Wait()
		r, err := w.c.Reserve(w.Context(), "p", "k", 1, client.MaxWait(time.Minute))
		testutil.Equal(w, "it is allowed", err == nil && r.Allowed, true)
		testutil.Between(w, "its wait", time.Since(w.began), 12*time.Second, 12100*time.Millisecond)
	})
}

func TestAReservationWaitsOnlyForWhatOthersHold(t *testing.T) {
	for limits, othersKey := range map[string]string{
		"limits: [{rate: 1000, per: 24h}]":                                            "k",
		"limits: [{rate: 1000, per: month, algorithm: fixed_window}]":                 "k",
		"limits: [{rate: 1000, per: 24h, algorithm: sliding_window}]":                 "k",
		"limits: [{rate: 9000, per: 1s}], pool: [{name: pool, rate: 1000, per: 24h}]": "other",
	} {
		for realCost, within := range map[int64]time.Duration{20: 60 * time.Millisecond, 500: 1100 * time.Millisecond} {
			inWorkshop(t, "{name: p, "+limits+"}", func(w *workshop) {
				other := w.newClient()
				other.Take(w.Context(), "p", othersKey, 400)
				open, err := other.Reserve(w.Context(), "p", othersKey, 500)
				testutil.Must(w, err)
				r, err := w.c.Reserve(w.Context(), "p", "k", 610, client.MaxWait(time.Minute))
				testutil.Equal(w, limits, fmt.Sprint(r.Allowed, time.Since(w.began), err), "false 0s <nil>")
				time.AfterFunc(10*time.Second, func() { open.Commit(w.Context(), realCost) })
				r, err = w.c.Reserve(w.Context(), "p", "k", 300, client.MaxWait(time.Minute))
				testutil.Must(w, err)
				testutil.Equal(w, limits, r.Allowed, realCost == 20)
				testutil.Between(w, "the time since the commit", time.Since(w.began)-10*time.Second, 0, within)
			})
		}
	}
}

func TestAReservationWaitsIfASlidingWindowRegainsTheRestInTime(t *testing.T) {
	inWorkshop(t, "{name: p, limits: [{rate: 10, per: 10m, algorithm: sliding_window}]}", func(w *workshop) {
		other := w.newClient()
		other.Take(w.Context(), "p", "k", 3)
		w.sleep(590 * time.Second)
		other.Take(w.Context(), "p", "k", 5)
		open, err := other.Reserve(w.Context(), "p", "k", 2)
		testutil.Must(w, err)
		time.AfterFunc(5*time.Second, func() { open.Cancel(w.Context()) })
		for _, c := range []struct {
			cost int64
			want string
		}{{6, "false 9m50s <nil>"}, {5, "true 10m0s <nil>"}} {
			r, err := w.c.Reserve(w.Context(), "p", "k", c.cost, client.MaxWait(20*time.Second))
			testutil.Equal(w, "the answer", fmt.Sprint(r.Allowed, time.Since(w.began).Round(time.Second), err), c.want)
		}
	})
}

func TestAReservationWaitsForAnOverrideThatEndsInTime(t *testing.T) {
	const policy = "{name: p, limits: [{name: l, rate: 1000, per: 1h}], plans: {slow: [{name: l, rate: 10}]}}"
	for ttl, wait := range map[time.Duration]time.Duration{10 * time.Second: 10 * time.Second, time.Hour: 0} {
		inWorkshop(t, policy, func(w *workshop) {
			_, err := w.c.PutOverride(w.Context(), "p", api.Override{Key: "k", Plan: "slow", TTL: api.Duration(ttl)})
			testutil.Must(w, err)
			w.c.Take(w.Context(), "p", "k", 10)
			r, err := w.c.Reserve(w.Context(), "p", "k", 4, client.MaxWait(time.Minute))
			testutil.Must(w, err)
			testutil.Equal(w, "it is allowed", r.Allowed, wait > 0)
			testutil.Between(w, "its wait", time.Since(w.began), wait, wait+2*time.Second)
		})
	}
}

func TestNewCallsDoNotKeepALineWithoutAPaceWaitingInAnOutage(t *testing.T) {
	inWorkshop(t, "{name: p, on_unavailable: open, limits: [{rate: 10, per: 100s, headroom: 50%}]}", func(w *workshop) {
		w.c.Take(w.Context(), "p", "k", 5)
		w.add(w.Context(), 0, 20*time.Second)
		w.sleep(time.Second)
		w.store.SetOutage(rltest.NoLeader)
		for job := range 50 {
			w.sleep(time.Second)
			w.add(w.Context(), 1+job, 20*time.Second)
		}
		w.wantAllInOrder(50)
		testutil.Between(w, "the first start", w.starts[0], 20*time.Second, 21*time.Second)
	})
}
