package invariants

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

const thresholds = "80%,100%"

// wantWarnings compares the warnings since its last call. Each looks like "80%: 800/1000".
func (s *store) wantWarnings(want ...string) {
	s.t.Helper()
	var got []string
	for _, w := range s.warnings {
		got = append(got, fmt.Sprintf("%s: %d/%d", w.Threshold, w.Used, w.Limit))
	}
	s.warnings = nil
	testutil.Equal(s.t, "the warnings", strings.Join(got, ", "), strings.Join(want, ", "))
}

func (a account) reset(fields ...any) {
	a.t.Helper()
	call[any](a.store, "POST /v1/reset", a.request(fields...))
}

// warnedOnFree puts a on the plan free, and uses 800 of its 1,000 on January 10.
func (a account) warnedOnFree(fields ...any) (receipt string) {
	a.t.Helper()
	a.withPlans(append(fields, "warn_at", thresholds)...)
	a.override("plan", "free")
	a.goTo(time.January, 10)
	receipt = a.take(800)
	a.wantWarnings("80%: 800/1000")
	a.advance(time.Second)
	return receipt
}

func TestADenialWarnsOnlyNearTheLimit(t *testing.T) {
	cases{
		"of a take or an estimate": func(a account) {
			a.putPolicy(limits(bill(1000, "warn_at", thresholds)))
			a.take(10)
			a.deny(995)
			call[any](a.store, "POST /v1/reservations", a.request("cost", 995))
			a.wantWarnings()
			a.take(990)
			a.wantWarnings("80%: 1000/1000", "100%: 1000/1000")
		},
		"which begins at three quarters of the total": func(a account) {
			a.putPolicy(limits(prepaid(600, "warn_at", thresholds)))
			a.grant(400)
			a.take(749)
			a.deny(300)
			a.wantWarnings()
			a.take(1)
			a.deny(300)
			a.deny(300)
			a.wantWarnings("100%: 750/1000")
		},
		"without open reservations": func(a account) {
			a.putPolicy(limits(bill(1000, "warn_at", thresholds)))
			a.take(10)
			id := a.reserve(990)
			a.deny(1)
			a.wantWarnings()
			a.commit(id, 990)
			a.wantWarnings("80%: 1000/1000", "100%: 1000/1000")
		},
	}.run(t)
}

func TestAThresholdWarnsAgainOnceTheTotalHasOutgrownIt(t *testing.T) {
	cases{
		"not after small top-ups": func(a account) {
			a.putPolicy(limits(prepaid(1000, "warn_at", thresholds)))
			a.take(900)
			for range 5 {
				a.grant(10)
				a.take(1)
			}
			a.wantWarnings("80%: 900/1000")
		},
		"not after top-ups that are too small for the take that is denied": func(a account) {
			a.putPolicy(limits(prepaid(1000, "warn_at", thresholds)))
			a.take(900)
			for range 5 {
				a.deny(200)
				a.grant(10)
			}
			a.wantWarnings("80%: 900/1000", "100%: 900/1000")
			a.take(150)
			a.wantWarnings("100%: 1050/1050")
		},
		"after small top-ups that add up, even if the next take is above it": func(a account) {
			a.putPolicy(limits(prepaid(1000, "warn_at", thresholds)))
			a.take(1000)
			a.wantWarnings("80%: 1000/1000", "100%: 1000/1000")
			a.grant(250)
			a.take(250)
			a.wantWarnings("100%: 1250/1250")
			a.grant(200)
			a.grant(200)
			a.take(100)
			a.wantWarnings("80%: 1350/1650")
		},
		"after a top-up that is smaller than the credits that have expired": func(a account) {
			a.putPolicy(limits(prepaid(1000, "warn_at", "80%")))
			a.grant(100, "expires_at", a.now.Add(time.Minute))
			a.take(820)
			a.refund("receipt", a.take(60))
			a.advance(2 * time.Minute)
			a.grant(50)
			a.take(20)
			a.wantWarnings("80%: 880/1100", "80%: 840/1050")
		},
		"not after a top-up that leaves a debt": func(a account) {
			a.putPolicy(limits(prepaid(1000, "warn_at", "100%")))
			a.overdraw(1500)
			a.grant(100)
			a.deny(1)
			a.wantWarnings("100%: 1500/1000")
		},
		"after a larger plan, even if the next take is above it": func(a account) {
			a.warnedOnFree()
			a.override("plan", "pro")
			a.take(3200)
			a.wantWarnings("80%: 4000/5000")
		},
		"not after a slightly larger limit, or a smaller one": func(a account) {
			a.warnedOnFree()
			a.take(100)
			for _, rate := range []int64{1100, 950, 1000} {
				a.override("limits", []object{bill(rate, "per", "month")})
				a.take(1)
			}
			a.wantWarnings()
		},
		"after a larger pool": func(a account) {
			pool := object{"name": "pool", "algorithm": "fixed_window", "per": "1h", "warn_at": "80%"}
			for _, step := range []struct{ rate, cost int64 }{{100, 90}, {110, 1}, {500, 309}} {
				a.putPolicy(limits(bill(1000)), "pool", []object{with(pool, "rate", step.rate)})
				a.take(step.cost)
			}
			a.wantWarnings("80%: 90/100", "80%: 400/500")
		},
		"not after a refund": func(a account) {
			receipt := a.warnedOnFree()
			a.refund("receipt", receipt)
			a.take(800)
			a.wantWarnings()
		},
		"not after a refund that follows a small top-up": func(a account) {
			a.warnedOnFree("credits", true)
			receipt := a.take(100)
			a.grant(10)
			a.refund("receipt", receipt)
			a.take(100)
			a.wantWarnings()
		},
		"not after credits have returned from an earlier window": func(a account) {
			a.putPolicy(limits(prepaid(1000, "warn_at", "80%")))
			a.grant(500)
			receipt := a.take(1500)
			a.advance(window)
			a.take(800)
			a.wantWarnings("80%: 1500/1500", "80%: 800/1000")
			a.refund("receipt", receipt)
			a.take(400)
			a.wantWarnings()
		},
	}.run(t)
}

func TestWarningsComeAgainAfterAReset(t *testing.T) {
	for _, keepsUsage := range []bool{false, true} {
		for _, limit := range []object{bill(100), burst(100)} {
			cases{fmt.Sprint(limit["name"], " with keep_usage ", keepsUsage): func(a account) {
				a.putPolicy(limits(with(limit, "warn_at", thresholds)))
				for range 2 {
					a.take(100)
					a.wantWarnings("80%: 100/100", "100%: 100/100")
					a.reset("keep_usage", keepsUsage)
				}
			}}.run(t)
		}
	}
	cases{"but not those of the pool": func(a account) {
		a.putPolicy(limits(bill(1000)), "pool", []object{with(burst(100), "name", "pool", "warn_at", "80%")})
		a.take(80)
		a.reset()
		a.account(a.Policy, a.Policy).reset()
		a.take(1)
		a.wantWarnings("80%: 80/100")
	}}.run(t)
}

func TestWarningsFollowTheBillingDay(t *testing.T) {
	cases{
		"a new period has its own": func(a account) {
			a.warnedOnFree()
			a.override("plan", "free", "starts_on", 10)
			a.take(800)
			a.wantWarnings("80%: 800/1000")
			a.override("plan", "free", "starts_on", 10, "reason", "the webhook came twice")
			a.goTo(time.February, 9)
			a.take(1)
			a.wantWarnings()
		},
		"another move repeats none, until the tokens stop counting": func(a account) {
			a.warnedOnFree()
			a.override("plan", "free", "starts_on", 17)
			a.take(1)
			a.goTo(time.January, 16)
			a.take(1)
			a.wantWarnings()
			a.goTo(time.January, 17)
			a.take(800)
			a.wantWarnings("80%: 800/1000")
		},
		"the month after a contract's move has its own": func(a account) {
			a.warnedOnFree()
			a.override("limits", []object{bill(500, "per", "month", "starts_on", 17)})
			a.deny(1)
			a.wantWarnings("100%: 800/500")
			a.goTo(time.January, 18)
			a.take(500)
			a.wantWarnings("80%: 500/500", "100%: 500/500")
		},
		"one that earlier tokens have caused ends with them": func(a account) {
			a.warnedOnFree()
			a.override("plan", "free", "starts_on", 5)
			a.take(200)
			a.wantWarnings("100%: 1000/1000")
			a.goTo(time.February, 1)
			a.take(800)
			a.wantWarnings("80%: 1000/1000", "100%: 1000/1000")
		},
	}.run(t)
}

func TestAnActionNeitherCausesNorSwallowsAWarning(t *testing.T) {
	for _, action := range []string{"ban", "deny", "allow"} {
		// during runs f under the action, between two takes that the action decides.
		during := func(a account, f func()) {
			a.override("action", action, "ttl", "1h")
			a.decide(1)
			f()
			a.decide(1)
			a.advance(2 * time.Hour)
		}
		for kind, fields := range map[string][]any{"keep": nil, "credits": {"credits", true}, "neither": {"keep", 0}} {
			all := cases{
				"nothing happens": func(a account) {
					a.warnedOnFree(fields...)
					during(a, func() {})
					a.refund("cost", 100)
					during(a, func() {})
					a.take(100)
					a.wantWarnings()
					a.take(200)
					a.wantWarnings("100%: 1000/1000")
				},
				"a commit": func(a account) {
					a.warnedOnFree(fields...)
					id := a.reserve(10)
					during(a, func() {
						a.commit(id, 200)
						a.wantWarnings("100%: 1000/1000")
					})
					a.deny(1)
					a.wantWarnings()
				},
				"a commit after a larger plan": func(a account) {
					a.warnedOnFree(fields...)
					id := a.reserve(10)
					a.override("plan", "pro")
					during(a, func() { a.commit(id, 3200) })
					a.wantWarnings("80%: 4000/5000")
					a.wantLeft(1000)
				},
				"a reset": func(a account) {
					a.warnedOnFree(fields...)
					during(a, func() { a.reset() })
					a.take(800)
					a.wantWarnings("80%: 800/1000")
				},
			}
			if kind == "credits" {
				all["a top-up"] = func(a account) {
					a.warnedOnFree(fields...)
					during(a, func() { a.grant(1000) })
					a.take(800)
					a.wantWarnings("80%: 1600/2000")
				}
			}
			if action == "ban" { // a plan would end the others
				all["a new period"] = func(a account) {
					a.warnedOnFree(fields...)
					during(a, func() { a.override("plan", "free", "starts_on", 10) })
					a.take(800)
					a.wantWarnings("80%: 800/1000")
				}
			}
			t.Run(action+" with "+kind, all.run)
		}
	}
	cases{"a suspension that replaces the plan": func(a account) {
		a.warnedOnFree("keep", 0)
		id := a.reserve(10)
		a.override("action", "deny")
		a.deny(1)
		a.commit(id, 10)
		a.override("plan", "free")
		a.take(1)
		a.wantWarnings()
	}}.run(t)
}
