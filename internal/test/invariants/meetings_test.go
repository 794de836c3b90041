package invariants

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestTheAccountsAreRightWhereTheyMeetOverrides(t *testing.T) {
	renamed := []object{{"name": "big", "algorithm": "fixed_window", "rate": 100, "per": "1h"}}
	shorter := []object{{"name": "bill", "algorithm": "fixed_window", "rate": 100, "per": "1m"}}
	cases{
		"a limit's other name doesn't repeat a refund": func(a account) {
			a = a.beforeFinalizing()
			a.putPolicy(limits(prepaid(100)))
			a.grant(1000)
			a.putList(renamed)
			receipt := a.take(200)
			a.take(500)
			a.refund("receipt", receipt, "costs", object{"big": 200})
			a.removeOverride()
			a.refund("receipt", receipt)
			a.wantRows(row{included: 100, credits: 400})
		},
		"a limit's other name doesn't raise a refund": func(a account) {
			a = a.beforeFinalizing()
			a.putPolicy(limits(prepaid(100), burst(5000)))
			a.grant(5000)
			receipt := a.take(1, "costs", object{"bill": 1, "burst": 1000})
			a.take(2000)
			a.putList(renamed)
			a.refund("receipt", receipt, "costs", object{"big": 1000})
			a.wantRows(row{included: 100, credits: 1900})
		},
		"a late commit uses the allowance of a shorter period": func(a account) {
			a.putPolicy(limits(prepaid(100)))
			a.grant(1000)
			a.override("limits", shorter)
			id := a.reserve(10)
			a.take(40)
			a.advance(time.Minute)
			a.commit(id, 80)
			a.wantRows(row{included: 100, credits: 20})
		},
		"the ended allowance of a shorter period doesn't become credits": func(a account) {
			a.putPolicy(limits(prepaid(100)))
			a.grant(1000)
			a.override("limits", shorter)
			receipt := a.take(100)
			a.advance(time.Minute)
			a.take(200)
			a.refund("receipt", receipt)
			a.wantRows(row{included: 100, credits: 100})
		},
		"a commit goes by the new plan, unless its window has ended": func(a account) {
			a.putPolicy(limits(prepaid(100)), "plans", object{"metered": []object{{"name": "bill", "overage": true}}})
			late, soon := a.reserve(10), a.reserve(10)
			a.override("plan", "metered")
			a.commit(soon, 500)
			a.wantRows(row{included: 100, overage: 410})
			a.advance(window)
			a.removeOverride()
			a.commit(late, 210)
			a.wantRows(row{included: 100, overage: 610})
		},
		"the last plan of a window may have come during a ban": func(a account) {
			a.putWithPlans(prepaid(100))
			id := a.reserve(10)
			a.override("action", "ban")
			a.override("plan", "small")
			a.liftBan()
			a.advance(window)
			a.grant(1000)
			a.commit(id, 50)
			a.wantRows(row{included: 10, credits: 40})
		},
		"a smaller plan makes overage of what it no longer collects": func(a account) {
			a.putPolicy(limits(bill(100)), "plans", object{"small": []object{{"name": "bill", "rate": 10}}})
			a.commit(a.reserve(10), 200)
			a.override("plan", "small")
			a.deny(1)
			a.wantRows(row{included: 100, owed: 10, overage: 90})
		},
		"a window that hasn't paid a debt gets no refund of it": func(a account) {
			a.putPolicy(limits(bill(100)), "plans", object{"large": []object{{"name": "bill", "rate": 1000}}})
			receipt := a.commit(a.reserve(10), 150)
			a.override("plan", "large")
			a.take(1)
			a.advance(window)
			a.take(1000)
			a.refund("receipt", receipt)
			a.deny(1)
		},
	}.run(t)
}

func TestADebtWithoutCreditsFollowsItsLevel(t *testing.T) {
	// owe leaves the first window with 50 beyond its allowance, after the second has used some of its own.
	owe := func(a account, used int64) (commit, take string) {
		a.putPolicy(limits(bill(100)), "plans", object{
			"small": []object{{"name": "bill", "rate": 10}}, "large": []object{{"name": "bill", "rate": 1000}},
		})
		id := a.reserve(10)
		a.advance(window)
		take = a.take(used)
		return a.commit(id, 150), take
	}
	cases{
		"a refund in a later window pays it": func(a account) {
			commit, take := owe(a, 100)
			a.refund("receipt", take, "cost", 30)
			a.wantRows(row{included: 130, owed: 20}, row{window: 1, included: 70})
			a.advance(window)
			a.take(80)
			a.refund("receipt", commit)
			a.take(20)
			a.deny(1)
		},
		"each window gets back only what it has paid": func(a account) {
			commit, _ := owe(a, 80)
			a.advance(window)
			a.take(70)
			a.refund("receipt", commit)
			a.take(30)
			a.deny(1)
		},
		"the refund of one debt leaves another": func(a account) {
			commit, take := owe(a, 100)
			a.refund("receipt", take, "cost", 60)
			a.commit(a.reserve(10), 40)
			a.refund("receipt", commit, "cost", 10)
			a.wantRows(row{included: 140}, row{window: 1, included: 60, owed: 20})
		},
		"two debts are refunded one by one": func(a account) {
			a.putPolicy(limits(bill(100)))
			early := a.reserve(10)
			a.advance(window)
			a.commit(a.reserve(10), 130)
			a.refund("receipt", a.commit(early, 150), "cost", 50)
			a.wantRows(row{included: 100}, row{window: 1, included: 100, owed: 30})
		},
		"a larger plan pays it": func(a account) {
			owe(a, 100)
			a.override("plan", "large")
			a.take(1)
			a.wantRows(row{included: 150}, row{window: 1, included: 101})
		},
		"a smaller plan makes overage of it": func(a account) {
			owe(a, 100)
			a.override("plan", "small")
			a.deny(1)
			a.wantRows(row{included: 100, owed: 10, overage: 40}, row{window: 1, included: 100})
		},
		"an import only makes room for it": func(a account) {
			commit, _ := owe(a, 100)
			a.importUsage(70)
			a.wantRows(row{included: 130, owed: 20}, row{window: 1, included: 70})
			a.refund("receipt", commit)
			a.take(30)
			a.deny(1)
		},
	}.run(t)
}

func TestTheAccountsAreRightWhereTheyMeetOtherFeatures(t *testing.T) {
	cases{
		"each take has a receipt of its own, even if the clock stands still": func(a account) {
			a.putPolicy(limits(bill(1000)))
			for range 300 {
				a.refund("receipt", a.take(1))
			}
			a.wantLeft(1000)
		},
		"the receipt of a commit doesn't lower an import": func(a account) {
			a.putPolicy(limits(bill(1000)))
			id := a.reserve(100)
			a.importUsage(500)
			a.refund("receipt", a.commit(id, 101))
			a.wantRows(row{included: 501})
		},
		"a made-up receipt doesn't lower what was used before keep": func(a account) {
			a.putPolicy(limits(bill(5000, "keep", 0)))
			a.take(4000)
			a.putPolicy(limits(bill(5000)))
			a.take(1)
			a.advance(window)
			for _, receipt := range a.madeUpReceipts(start, 9999) {
				a.tryRefund(receipt)
			}
			a.wantRows(row{included: 4001})
		},
		"a commit uses its own window while a take waits for the next": func(a account) {
			a.putPolicy(limits(bill(100)))
			id := a.reserve(60)
			a.take(100, "max_wait_ms", window.Milliseconds())
			a.commit(id, 90)
			a.wantRows(row{included: 90}, row{window: 1, included: 100})
		},
		"a lower commit gives nothing to the window that a take waits for": func(a account) {
			a.putPolicy(limits(bill(100)))
			id := a.reserve(100)
			a.take(100, "max_wait_ms", window.Milliseconds())
			a.commit(id, 0)
			a.advance(window)
			a.deny(1)
		},
		"an allowance that gets a debt back covers its own window first": func(a account) {
			a.putPolicy(limits(prepaid(100)))
			receipt := a.overdraw(180)
			a.advance(window)
			a.grant(500)
			a.take(100)
			a.refund("receipt", receipt)
			a.wantRows(row{window: 1, included: 100})
			a.wantCredits(500, 0)
		},
		"no allowance pays a debt while credits are off": func(a account) {
			a.putPolicy(limits(prepaid(100)))
			a.overdraw(400)
			a.putPolicy(limits(bill(100)))
			for range 2 {
				a.advance(window)
				a.take(100)
			}
			a.advance(window)
			a.putPolicy(limits(prepaid(100)))
			a.wantCredits(0, 200)
		},
		"a refund of overage says so": func(a account) {
			a.putPolicy(limits(bill(100, "overage", true)))
			testutil.Equal(a.t, "refunded", a.refund("receipt", a.take(150), "cost", 40).Refunded, 40)
		},
	}.run(t)
}
