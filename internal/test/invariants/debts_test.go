package invariants

import "testing"

// putWithPlans puts a policy with one limit, and plans that resize it.
func (a account) putWithPlans(limit object) {
	a.t.Helper()
	plans := object{}
	for name, rate := range map[string]int{"small": 10, "medium": 150, "large": 1000} {
		plans[name] = []object{{"name": "bill", "rate": rate}}
	}
	a.putPolicy(limits(limit), "plans", plans)
}

// idle lets windows pass one by one, so that the sweep sees each.
func (a account) idle(windows int) {
	for range windows {
		a.advance(window)
	}
}

func TestEachWindowPaysADebtWithTheAllowanceThatItHad(t *testing.T) {
	cases{
		"an idle key gets a larger plan": func(a account) {
			a.putWithPlans(prepaid(100))
			a.overdraw(20_000)
			a.idle(4)
			a.override("plan", "large")
			a.wantCredits(0, 18_600)
			a.idle(3)
			a.wantCredits(0, 15_600)
		},
		"an idle key loses its plan": func(a account) {
			a.putWithPlans(prepaid(100))
			a.override("plan", "large")
			a.overdraw(20_000)
			a.idle(4)
			a.removeOverride()
			a.wantCredits(0, 15_000)
			a.idle(3)
			a.wantCredits(0, 14_700)
		},
		"a plan that goes and returns pays once": func(a account) {
			a.putWithPlans(prepaid(100))
			a.override("plan", "large")
			a.overdraw(20_000)
			a.idle(1)
			a.removeOverride()
			a.wantCredits(0, 18_000)
			a.override("plan", "large")
			a.wantRows(row{included: 2000, owed: 18_000})
		},
		"a limit that goes and returns pays once": func(a account) {
			a = a.beforeFinalizing()
			a.putPolicy(limits(prepaid(100)))
			a.overdraw(1000)
			a.idle(1)
			a.putList([]object{burst(5)})
			a.wantCredits(0, 800)
			a.removeOverride()
			a.wantCredits(0, 800)
		},
		"an idle key loses its credits for a while": func(a account) {
			a.putPolicy(limits(prepaid(100)))
			a.overdraw(1100)
			a.idle(4)
			a.putPolicy(limits(bill(100)))
			a.deny(1)
			a.idle(1)
			a.take(100)
			a.idle(4)
			a.wantCredits(0, 600)
			a.putPolicy(limits(prepaid(100)))
			a.idle(2)
			a.wantCredits(0, 300)
		},
		"a longer period doesn't bring back a debt": func(a account) {
			a.putPolicy(limits(prepaid(100)))
			a.overdraw(500)
			a.idle(8)
			a.putPolicy(limits(prepaid(100, "per", "24h")))
			a.wantCredits(0, 0)
		},
		"a plan pays beneath a temporary action": func(a account) {
			a.putWithPlans(prepaid(100))
			a.override("plan", "large")
			a.overdraw(20_000)
			a.idle(1)
			a.override("action", "deny", "ttl", "24h")
			a.idle(2)
			a.wantCredits(0, 16_000)
		},
	}.run(t)
}

func TestWhatAnEditTakesOffADebtIsPaidOrOverage(t *testing.T) {
	shrink := func(a account) {
		a.putWithPlans(bill(100))
		a.commit(a.reserve(10), 200)
		a.override("plan", "small")
	}
	cases{
		"a smaller plan and back": func(a account) {
			shrink(a)
			a.removeOverride()
			a.wantRows(row{included: 100, overage: 100})
			a.idle(1)
			a.wantLeft(100)
		},
		"a smaller plan and then a larger one": func(a account) {
			shrink(a)
			a.override("plan", "medium")
			a.wantRows(row{included: 110, overage: 90})
			a.wantLeft(40)
		},
		"but a deny keeps the plan": func(a account) {
			a.putWithPlans(bill(100))
			a.override("plan", "large")
			a.commit(a.reserve(10), 2000)
			a.override("action", "deny")
			a.wantRows(row{included: 1000, owed: 1000})
			a.override("plan", "large")
			a.wantRows(row{included: 1000, owed: 1000})
		},
		"a deny instead of the plan": func(a account) {
			a = a.beforeFinalizing()
			a.putWithPlans(bill(100))
			a.override("plan", "large")
			a.commit(a.reserve(10), 2000)
			a.override("action", "deny")
			a.wantRows(row{included: 1000, owed: 100, overage: 900})
			a.override("plan", "large")
			a.wantRows(row{included: 1000, overage: 1000})
		},
		"another period": func(a account) {
			a.putPolicy(limits(bill(100)))
			a.commit(a.reserve(10), 180)
			a.override("limits", []object{{"name": "bill", "algorithm": "fixed_window", "rate": 100, "per": "1m"}})
			a.wantRows(row{included: 100, overage: 80})
		},
	}.run(t)
}

func TestALimitThatGetsCreditsKeepsItsDebt(t *testing.T) {
	cases{
		"a grant pays it, and gets its refund": func(a account) {
			a.putPolicy(limits(bill(100)))
			receipt := a.commit(a.reserve(10), 180)
			a.putPolicy(limits(prepaid(100)))
			a.wantRows(row{included: 100, owed: 80})
			a.wantCredits(0, 80)
			a.grant(1000)
			a.idle(1)
			a.take(100)
			a.wantRows(row{included: 100, credits: 80}, row{window: 1, included: 100})
			a.refund("receipt", receipt)
			a.wantCredits(1000, 0)
		},
		"an idle window pays only one allowance": func(a account) {
			a.putPolicy(limits(bill(100)))
			a.commit(a.reserve(10), 180)
			a.putPolicy(limits(prepaid(100)))
			a.overdraw(500)
			a.idle(2)
			a.wantCredits(0, 380)
		},
		"a take waits for the window that would have paid it": func(a account) {
			a.putPolicy(limits(bill(100)))
			a.commit(a.reserve(10), 130)
			a.take(50, "max_wait_ms", 3*window.Milliseconds())
			a.putPolicy(limits(prepaid(100)))
			a.wantRows(row{included: 100, owed: 30}, row{window: 1, included: 50})
			a.wantCredits(0, 30)
			a.idle(1)
			a.wantLeft(20)
			a.wantRows(row{included: 130}, row{window: 1, included: 50})
		},
		"a take skips the window that would have paid it": func(a account) {
			a.putPolicy(limits(bill(100)))
			a.commit(a.reserve(10), 130)
			a.take(90, "max_wait_ms", 3*window.Milliseconds())
			a.putPolicy(limits(prepaid(100)))
			a.wantRows(row{included: 130}, row{window: 2, included: 90})
			a.wantCredits(0, 0)
			a.idle(2)
			a.wantLeft(10)
		},
		"it had no keep": func(a account) {
			a.putPolicy(limits(bill(100, "keep", 0)))
			a.commit(a.reserve(10), 180)
			a.putPolicy(limits(prepaid(100)))
			a.wantRows(row{included: 100, owed: 80})
		},
	}.run(t)
}

func TestAnImportBeneathAnActionGoesByThePlan(t *testing.T) {
	cases{
		"a temporary deny": func(a account) {
			a.putWithPlans(bill(100))
			a.override("plan", "medium")
			a.override("action", "deny", "ttl", "10m")
			a.importUsage(300)
			a.advance(window / 2)
			a.wantRows(row{included: 150, overage: 150})
			a.override("plan", "large")
			a.wantLeft(850)
		},
	}.run(t)
}
