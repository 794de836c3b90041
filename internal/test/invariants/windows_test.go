package invariants

import (
	"testing"
	"time"
)

func TestALimitThatIsGoneKeepsItsAllowance(t *testing.T) {
	cases{
		"a refund reaches a limit that an override has removed": func(a account) {
			a = a.beforeFinalizing()
			a.putPolicy(limits(prepaid(100)))
			a.grant(1000)
			receipt := a.take(100)
			a.putList([]object{burst(100)})
			a.refund("receipt", receipt, "cost", 60)
			a.refund("cost", 40)
			a.removeOverride()
			a.take(100)
			a.wantCredits(1000, 0)
		},
		"but not if it never paid for the take": func(a account) {
			a = a.beforeFinalizing()
			a.putPolicy(limits(bill(100)))
			a.take(100)
			a.putList([]object{burst(100)})
			a.refund("receipt", a.take(100))
			a.removeOverride()
			a.deny(1)
		},
		"a lower commit reaches a limit that an override has renamed": func(a account) {
			a = a.beforeFinalizing()
			a.putPolicy(limits(prepaid(100)))
			a.grant(1000)
			id := a.reserve(100)
			a.putList([]object{renamed(100)})
			a.commit(id, 0)
			a.removeOverride()
			a.take(100)
			a.wantCredits(1000, 0)
		},
		"a refund reaches the limit of an override that has ended": func(a account) {
			a = a.beforeFinalizing()
			a.putPolicy(limits(prepaid(100)))
			a.grant(1000)
			a.putList([]object{renamed(100)})
			receipt := a.take(100)
			a.removeOverride()
			a.refund("receipt", receipt)
			a.putList([]object{renamed(100)})
			a.take(100)
			a.wantCredits(1000, 0)
		},
		"also without credits, and after a later take": func(a account) {
			a = a.beforeFinalizing()
			a.putPolicy(limits(bill(100)))
			a.putList([]object{renamed(100)})
			receipt := a.take(100)
			a.removeOverride()
			a.take(1)
			a.refund("receipt", receipt)
			a.putList([]object{renamed(100)})
			a.wantLeft(99)
		},
		"the refund of a take that waits reaches a limit that is gone": func(a account) {
			a = a.beforeFinalizing()
			a.putPolicy(limits(bill(100)))
			a.take(70)
			receipt := a.take(50, "max_wait_ms", 2*window.Milliseconds())
			a.putList([]object{burst(100)})
			a.refund("receipt", receipt)
			a.removeOverride()
			a.wantLeft(30)
			a.idle(1)
			a.wantLeft(100)
		},
		"a commit beyond a renamed limit is overage": func(a account) {
			a.putPolicy(limits(bill(100)))
			id := a.reserve(10)
			a.putPolicy(limits(bill(100, "name", "big")))
			a.commit(id, 5000)
			a.wantRows(row{included: 100, overage: 4900})
			a.putPolicy(limits(bill(100)))
			a.deny(1)
		},
		"a commit uses the allowance of a renamed limit, and then credits": func(a account) {
			a.putPolicy(limits(prepaid(100)))
			a.grant(1000)
			first, second := a.reserve(10), a.reserve(10)
			a.putPolicy(limits(prepaid(100, "name", "big")))
			a.take(100)
			a.commit(first, 80)
			a.wantCredits(1000, 0)
			a.commit(second, 50)
			a.wantCredits(970, 0)
		},
	}.run(t)
}

func TestALateCommitGetsWhatItsWindowHadLeft(t *testing.T) {
	// lend returns a reservation of the second window, which has spent its last 30 tokens on a debt of the first.
	lend := func(a account, limit object) (id string) {
		a.putPolicy(limits(limit))
		early := a.reserve(10)
		a.advance(window)
		id = a.reserve(10)
		receipt := a.take(90)
		a.commit(early, 150)
		a.refund("receipt", receipt, "cost", 30)
		return id
	}
	outlast := func(a account, limit object) {
		a.putPolicy(limits(limit))
		a.grant(1000)
		id := a.reserve(10)
		a.take(40)
		for range 20 {
			a.advance(window)
		}
		a.commit(id, 80)
		a.wantCredits(980, 0)
	}
	cases{
		"after a larger plan has paid a debt": func(a account) {
			a.putPolicy(limits(prepaid(100)), "plans", object{"large": []object{{"name": "bill", "rate": 1000}}})
			id := a.reserve(10)
			a.overdraw(590)
			a.override("plan", "large")
			a.grant(1000)
			a.advance(window)
			a.commit(id, 910)
			a.wantRows(row{included: 1000, credits: 500})
		},
		"after a refund has paid a debt": func(a account) {
			id := lend(a, bill(100))
			a.advance(window)
			a.commit(id, 40)
			a.take(50)
			a.deny(1)
		},
		"after a refund has paid a debt, with credits": func(a account) {
			id := lend(a, prepaid(100))
			a.grant(1000)
			a.advance(window)
			a.commit(id, 40)
			a.wantCredits(950, 0)
		},
		"after a reset that keeps the usage": func(a account) {
			a.putPolicy(limits(prepaid(100)))
			a.grant(1000)
			id := a.reserve(100)
			call[any](a.store, "POST /v1/reset", a.request("keep_usage", true))
			a.advance(window)
			a.commit(id, 230)
			a.wantCredits(970, 0)
		},
		"after its row is no longer kept": func(a account) {
			outlast(a, prepaid(100, "keep", 1))
			a.wantRows()
		},
		"without keep": func(a account) { outlast(a, prepaid(100, "keep", 0, "per", "1m")) },
		"and its overage": func(a account) {
			a.putPolicy(limits(prepaid(0)), "plans", object{"metered": []object{{"name": "bill", "overage": true}}})
			a.grant(10)
			id := a.reserve(10)
			a.override("plan", "metered")
			a.advance(window)
			a.commit(id, 510)
			a.wantRows(row{credits: 10, overage: 500})
		},
		"and no overage from a later plan": func(a account) {
			a.putPolicy(limits(prepaid(0)), "plans", object{"metered": []object{{"name": "bill", "overage": true}}})
			a.grant(10)
			id := a.reserve(10)
			a.advance(window)
			a.override("plan", "metered")
			a.commit(id, 510)
			a.wantRows(row{credits: 10, owed: 500})
		},
	}.run(t)
}

func TestATakeThatWaitsLeavesOtherWindowsTheirAllowance(t *testing.T) {
	wait := func(a account, cost int64) string { return a.take(cost, "max_wait_ms", (3 * window).Milliseconds()) }
	cases{
		"for an overdraw": func(a account) {
			a.putPolicy(limits(bill(100)))
			a.take(10)
			wait(a, 100)
			a.overdraw(50)
			a.wantRows(row{included: 60}, row{window: 1, included: 100})
			a.overdraw(50)
			a.wantRows(row{included: 100, overage: 10}, row{window: 1, included: 100})
		},
		"less the debt that they have paid": func(a account) {
			a.putPolicy(limits(bill(100)))
			a.commit(a.reserve(10), 130)
			wait(a, 100)
			a.advance(window)
			a.overdraw(80)
			a.wantRows(row{included: 130}, row{window: 1, included: 70, overage: 10}, row{window: 2, included: 100})
		},
		"for the debt of a late commit": func(a account) {
			a.putPolicy(limits(bill(100)))
			id := a.reserve(100)
			a.advance(window)
			a.take(60)
			wait(a, 100)
			receipt := a.commit(id, 150)
			a.wantRows(row{included: 140, overage: 10}, row{window: 1, included: 60}, row{window: 2, included: 100})
			a.refund("receipt", receipt)
			a.advance(window)
			a.deny(1)
		},
		"for a commit after its refund": func(a account) {
			a.putPolicy(limits(bill(100)))
			id := a.reserve(60)
			a.refund("receipt", wait(a, 100))
			a.commit(id, 90)
			a.wantRows(row{included: 90})
			a.take(10)
			a.deny(1)
		},
		"for what was refunded while it waited": func(a account) {
			a.putPolicy(limits(bill(100)))
			first := a.take(100)
			second := wait(a, 100)
			a.refund("receipt", first)
			a.refund("receipt", second)
			a.take(50, "overdraw", true)
			a.wantRows(row{included: 50})
		},
		"after the refund of the last of two": func(a account) {
			a.putPolicy(limits(bill(100)))
			a.take(100)
			wait(a, 70)
			a.refund("receipt", wait(a, 100))
			a.advance(window)
			a.take(30)
			a.deny(1)
		},
		"but no more after the refund of the first": func(a account) {
			a.putPolicy(limits(bill(100)))
			a.take(100)
			first := wait(a, 100)
			wait(a, 100)
			a.refund("receipt", first)
			a.advance(2 * window)
			a.deny(1)
		},
		"with a shorter period": func(a account) {
			a.putPolicy(limits(bill(100)))
			a.override("limits", []object{{"name": "bill", "algorithm": "fixed_window", "rate": 100, "per": "1m"}})
			a.take(60)
			a.refund("receipt", wait(a, 100))
			a.take(40)
			a.deny(1)
			a.advance(time.Minute)
			a.take(100)
		},
	}.run(t)
}
