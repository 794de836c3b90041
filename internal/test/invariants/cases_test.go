package invariants

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// cases are examples by name. Each gets a key of a policy that doesn't exist yet.
type cases map[string]func(a account)

func (c cases) run(t *testing.T) {
	for name, run := range c {
		t.Run(name, func(t *testing.T) { run(newStore(t, header.Newest).account("p", "{acme}ann")) })
	}
}

// organization returns a second budget for the requests of a, and the value of their also.
func organization(a account, limit object) (account, []api.Budget) {
	org := a.account("org", "{acme}")
	org.putPolicy(limits(limit))
	return org, []api.Budget{org.Budget}
}

func TestEachTokenIsPaidInOneWay(t *testing.T) {
	cases{
		"the allowance, then the grant that expires first, then the oldest": func(a account) {
			a.putPolicy(limits(prepaid(100)))
			a.grant(50)
			a.grant(50)
			a.grant(50, "expires_at", start.Add(9*window))
			a.take(170)
			a.wantRows(row{included: 100, credits: 70})
			a.wantRemaining(30, 50, 0)
		},
		"a smaller plan leaves nothing to bill": func(a account) {
			a.putPolicy(limits(prepaid(1000)), "plans", object{"small": []object{{"name": "bill", "rate": 100}}})
			a.grant(50)
			a.take(600)
			a.override("plan", "small")
			a.wantRows(row{included: 600})
			a.wantCredits(50, 0)
			a.take(20)
			a.wantRows(row{included: 600, credits: 20})
		},
		"a grant pays a debt": func(a account) {
			a.putPolicy(limits(prepaid(0)))
			a.overdraw(500)
			a.wantRows(row{owed: 500})
			a.grant(300)
			a.wantRows(row{credits: 300, owed: 200})
			a.wantCredits(0, 200)
		},
		"later allowances pay a debt": func(a account) {
			a.putPolicy(limits(prepaid(100)))
			a.overdraw(250)
			a.advance(window)
			a.wantRows(row{included: 200, owed: 50})
			a.wantCredits(0, 50)
			a.deny(1)
			a.advance(window)
			a.wantRows(row{included: 250})
			a.wantLeft(50)
		},
		"shadow enforcement spends credits beside a limit that would deny": func(a account) {
			a.putPolicy(limits(prepaid(0), burst(10)), "enforcement", "shadow")
			a.grant(1000)
			for range 20 {
				a.take(10)
			}
			a.wantRows(row{credits: 200})
			a.wantCredits(800, 0)
		},
		"shadow enforcement makes overage": func(a account) {
			a.putPolicy(limits(prepaid(100)), "enforcement", "shadow")
			a.grant(30)
			a.take(200)
			a.grant(40)
			a.wantRows(row{included: 100, credits: 30, overage: 70})
			a.wantCredits(40, 0)
		},
		"without credits, an overdraw makes overage": func(a account) {
			a.putPolicy(limits(bill(100)))
			a.overdraw(250)
			a.advance(window)
			a.wantRows(row{included: 100, overage: 150})
			a.wantLeft(100)
		},
		"without credits, a commit is carried into the next window": func(a account) {
			a.putPolicy(limits(bill(100)))
			a.commit(a.reserve(10), 250)
			a.wantRows(row{included: 100, owed: 100, overage: 50})
			a.advance(window)
			a.wantRows(row{included: 200, overage: 50})
			a.wantLeft(0)
		},
		"an override without the limit includes everything": func(a account) {
			a = a.beforeFinalizing()
			a.putPolicy(limits(prepaid(100)))
			a.grant(50)
			a.putList([]object{burst(1000)})
			a.take(700)
			a.wantRows(row{included: 700})
			a.wantCredits(50, 0)
		},
		"an override without the limit includes what it would deny": func(a account) {
			a = a.beforeFinalizing()
			a.putPolicy(limits(prepaid(100)), "block_for", []string{"10m"})
			a.putList([]object{burst(10)})
			a.take(10)
			a.deny(10)
			a.overdraw(30)
			a.putPolicy(limits(prepaid(100)), "enforcement", "shadow")
			a.take(5)
			a.take(500)
			a.commit(a.reserve(5), 7)
			a.wantRows(row{included: 552})
		},
		"an override that renames the limit still pays": func(a account) {
			a = a.beforeFinalizing()
			a.putPolicy(limits(prepaid(100)))
			a.grant(50)
			a.putList([]object{renamed(200)})
			receipt := a.take(230)
			a.wantRows(row{included: 200, credits: 30})
			a.refund("receipt", receipt, "cost", 40)
			a.wantRows(row{included: 190})
			a.wantLeft(60)
		},
		"an overdraw during a block": func(a account) {
			a.putPolicy(limits(prepaid(100)), "block_for", []string{"10m"})
			a.grant(300)
			a.deny(1000)
			a.deny(1)
			a.overdraw(500)
			a.wantRows(row{included: 100, credits: 300, owed: 100})
			a.wantCredits(0, 100)
		},
		"an overdraw that another limit denies": func(a account) {
			a.putPolicy(limits(prepaid(100), burst(10)))
			a.grant(300)
			a.overdraw(150)
			a.wantRows(row{included: 100, credits: 50})
		},
		"an overdraw that another budget denies": func(a account) {
			a.putPolicy(limits(prepaid(1000)))
			org, also := organization(a, prepaid(100))
			a.overdraw(300, "also", also)
			a.wantRows(row{included: 300})
			a.wantLeft(700)
			org.wantRows(row{included: 100, owed: 200})
		},
		"the organization pays the overdraw of a denied user": func(a account) {
			a.putPolicy(limits(prepaid(100)))
			org, also := organization(a, prepaid(0))
			org.grant(1000)
			a.override("action", "deny")
			a.deny(7, "also", also)
			a.overdraw(300, "also", also)
			a.wantRows()
			org.wantRows(row{credits: 300})
			org.wantCredits(700, 0)
		},
		"the organization pays the take of an exempt user": func(a account) {
			a.putPolicy(limits(prepaid(100)))
			org, also := organization(a, prepaid(1000))
			a.override("action", "allow")
			a.take(300, "also", also)
			a.wantRows()
			org.wantRows(row{included: 300})
		},
		"denied takes and takes while enforcement is off post nothing": func(a account) {
			a.putPolicy(limits(prepaid(100)))
			a.grant(50)
			a.deny(151)
			a.putPolicy(limits(prepaid(100)), "enforcement", "off")
			a.take(500)
			a.take(500, "overdraw", true)
			a.wantRows()
			a.wantCredits(50, 0)
		},
	}.run(t)
}

// renamed returns a limit for an override, which inherits from the bill under another name.
func renamed(allowance int64) object {
	return object{"name": "own", "algorithm": "fixed_window", "rate": allowance, "per": "1h"}
}

func TestTokensGoToTheWindowWhoseAllowanceTheyUse(t *testing.T) {
	cases{
		"a late commit that fits": func(a account) {
			a.putPolicy(limits(prepaid(100)))
			id := a.reserve(10)
			a.advance(window)
			a.commit(id, 80)
			a.wantRows(row{included: 80})
			a.wantLeft(100)
		},
		"a late commit that fits, without credits": func(a account) {
			a.putPolicy(limits(bill(100)))
			id := a.reserve(10)
			a.advance(window)
			a.commit(id, 80)
			a.wantRows(row{included: 80})
			a.wantLeft(100)
		},
		"a late commit that doesn't fit": func(a account) {
			a.putPolicy(limits(prepaid(100)))
			a.grant(20)
			id := a.reserve(10)
			a.advance(window)
			a.commit(id, 150)
			a.wantRows(row{included: 130, credits: 20})
			a.wantLeft(70)
		},
		"a commit after an edit, and after an action has ended": func(a account) {
			a.putPolicy(limits(prepaid(100)))
			id := a.reserve(10)
			a.putPolicy(limits(prepaid(200)))
			a.override("action", "deny")
			a.deny(1)
			a.removeOverride()
			a.commit(id, 150)
			a.wantRows(row{included: 150})
		},
		"a reservation, an edit and a commit at the same moment": func(a account) {
			a.putPolicy(limits(prepaid(200)))
			a.grant(100)
			first, second := a.reserve(60), a.reserve(40)
			a.putPolicy(limits(prepaid(100)))
			a.commit(first, 70)
			a.advance(window)
			a.commit(second, 90)
			a.wantRows(row{included: 100, credits: 60})
		},
		"a take that waits": func(a account) {
			a.putPolicy(limits(bill(100)))
			a.take(100)
			a.take(100, "max_wait_ms", window.Milliseconds())
			a.advance(window)
			a.wantRows(row{included: 100}, row{window: 1, included: 100})
			a.wantLeft(0)
		},
		"a take that waits, and is refunded before its window": func(a account) {
			a.putPolicy(limits(bill(100)))
			a.take(100)
			a.refund("receipt", a.take(70, "max_wait_ms", window.Milliseconds()))
			a.wantLeft(0)
			a.advance(window)
			a.wantRows(row{included: 100})
			a.wantLeft(100)
		},
	}.run(t)
}

func TestTokensReturnInTheReverseOrder(t *testing.T) {
	underAction := func(action string) func(a account) {
		return func(a account) {
			a.putPolicy(limits(prepaid(100)))
			a.grant(50)
			receipt := a.take(130)
			a.override("action", action)
			a.refund("receipt", receipt, "cost", 70)
			a.removeOverride()
			a.wantRows(row{included: 60})
			a.wantCredits(50, 0)
			a.wantLeft(90)
		}
	}
	cases{
		"lower commits return credits first": func(a account) {
			a.putPolicy(limits(prepaid(100)))
			a.grant(1000)
			first, second := a.reserve(100), a.reserve(100)
			a.commit(first, 5)
			a.commit(second, 60)
			a.wantRows(row{included: 65})
			a.wantCredits(1000, 0)
			a.wantLeft(1035)
		},
		"a refund under allow": underAction("allow"),
		"a refund under deny":  underAction("deny"),
		"credits without keep": func(a account) {
			a.putPolicy(limits(prepaid(100, "keep", 0)))
			a.grant(1000)
			first, second := a.reserve(100), a.reserve(100)
			a.commit(first, 5)
			a.commit(second, 60)
			a.wantCredits(1000, 0)
			receipt := a.take(30)
			a.take(200)
			a.refund("receipt", receipt)
			a.refund("receipt", receipt)
			a.wantCredits(835, 0)
			a.wantRows(row{included: 100, credits: 165})
		},
		"credits without keep, after the window": func(a account) {
			a.putPolicy(limits(prepaid(100, "keep", 0)))
			a.grant(1000)
			receipt, id := a.take(150), a.reserve(30)
			a.advance(window)
			a.commit(id, 0)
			a.refund("receipt", receipt)
			a.refund("receipt", receipt)
			a.wantCredits(1000, 0)
			a.wantLeft(1100)
		},
		"while enforcement is off, only an earlier take returns": func(a account) {
			a.putPolicy(limits(bill(1000)))
			a.take(900)
			earlier := a.take(50)
			a.putPolicy(limits(bill(1000)), "enforcement", "off")
			a.refund("receipt", earlier)
			a.refund("receipt", a.take(100))
			uncounted := a.take(100)
			a.refund("cost", 100)
			a.putPolicy(limits(bill(1000)))
			a.refund("receipt", uncounted)
			a.wantRows(row{included: 900})
			a.wantLeft(100)
		},
		"a take beyond a shadow limit": func(a account) {
			a.putPolicy(limits(bill(1000)), "enforcement", "shadow")
			receipt := a.take(5000)
			a.wantRows(row{included: 1000, overage: 4000})
			a.wantLeft(0)
			a.refund("receipt", receipt)
			a.wantRows()
			a.wantLeft(1000)
		},
		"a refund in eleven parts": func(a account) {
			a.putPolicy(limits(prepaid(100)))
			a.grant(1000)
			receipt := a.take(110)
			a.take(500)
			for range 11 {
				a.refund("receipt", receipt, "cost", 10)
			}
			a.wantRows(row{included: 100, credits: 400})
			a.wantCredits(600, 0)
		},
		"overage, then the debt, then the last grant, then the allowance": func(a account) {
			a.putPolicy(limits(prepaid(100)))
			a.grant(20)
			a.grant(20)
			receipt := a.overdraw(170)
			a.putPolicy(limits(prepaid(100)), "enforcement", "shadow")
			a.take(10)
			a.wantRows(row{included: 100, credits: 40, owed: 30, overage: 10})
			a.refund("receipt", receipt, "cost", 15)
			a.wantRows(row{included: 100, credits: 40, owed: 25})
			a.refund("receipt", receipt, "cost", 50)
			a.wantRemaining(5, 20)
			a.refund("receipt", receipt, "cost", 25)
			a.wantRows(row{included: 90})
			a.wantCredits(40, 0)
		},
		"a reservation that expires": func(a account) {
			a.putPolicy(limits(prepaid(100)))
			a.grant(100)
			a.reserve(100, "ttl", "1m", "on_expiry", "cancel")
			a.take(70)
			a.advance(2 * time.Minute)
			a.wantRows(row{included: 70})
			a.wantCredits(100, 0)
		},
		"a paid debt returns to the grant": func(a account) {
			a.putPolicy(limits(prepaid(0)))
			receipt := a.overdraw(500)
			a.advance(window)
			a.grant(300)
			a.refund("receipt", receipt, "cost", 250)
			a.wantRows(row{credits: 250})
			a.wantCredits(50, 0)
		},
		"a paid debt returns to the later allowance": func(a account) {
			a.putPolicy(limits(prepaid(100)))
			receipt := a.overdraw(160)
			a.advance(window)
			a.wantLeft(40)
			a.refund("receipt", receipt, "cost", 90)
			a.wantRows(row{included: 70})
			a.wantLeft(100)
		},
		"what returns to an ended grant or allowance is gone": func(a account) {
			a.putPolicy(limits(prepaid(100)))
			a.grant(20, "expires_at", start.Add(time.Minute))
			id := a.grant(20)
			receipt := a.take(140)
			a.void(id)
			a.advance(window)
			a.take(100)
			a.refund("receipt", receipt)
			a.wantRows(row{window: 1, included: 100})
			a.wantLeft(0)
			previous := call[api.UsageList](a.store, "GET /v1/usage?policy=p&window=previous", nil)
			testutil.Equal(a.t, "the rows of the previous window", previous.Total, 0)
			grants := a.credits().Grants
			testutil.Equal(a.t, "expired and voided", [2]int64{grants[0].Expired, grants[1].Voided}, [2]int64{20, 20})
		},
		"a refund without a receipt leaves an earlier debt": func(a account) {
			a.putPolicy(limits(prepaid(0)))
			a.overdraw(1000)
			a.advance(window)
			a.refund("cost", 800)
			a.wantRows(row{owed: 1000})
			a.wantCredits(0, 1000)
		},
		"a refund without a receipt leaves an allowance that has paid a debt": func(a account) {
			a.putPolicy(limits(prepaid(100)))
			a.overdraw(160)
			a.advance(window)
			a.take(10)
			a.refund("cost", 800)
			a.wantRows(row{included: 160})
			a.wantLeft(40)
		},
	}.run(t)
}

func TestResetsAndImportsLeaveGrantsAndDebts(t *testing.T) {
	cases{
		"a reset": func(a account) {
			a.putPolicy(limits(prepaid(100)))
			a.grant(50)
			receipt := a.take(130)
			a.reset("keep_usage", false)
			a.wantRows()
			a.wantCredits(20, 0)
			a.take(40)
			a.refund("receipt", receipt)
			a.wantRows(row{included: 40})
		},
		"a reset that keeps usage, and then one that erases it": func(a account) {
			a.putPolicy(limits(bill(1000)))
			a.take(900)
			a.reset()
			a.wantRows(row{included: 900})
			a.wantLeft(1000)
			a.reset("keep_usage", false)
			a.wantRows()
			a.wantLeft(1000)
		},
		"a reset with a debt": func(a account) {
			a.putPolicy(limits(prepaid(0)))
			a.overdraw(500)
			a.reset("keep_usage", false)
			a.wantCredits(0, 500)
			a.grant(600)
			a.wantCredits(100, 0)
		},
		"an import": func(a account) {
			a.putPolicy(limits(prepaid(100)))
			a.grant(50)
			receipt, id := a.take(30), a.reserve(30)
			a.importUsage(170)
			a.refund("receipt", receipt)
			a.commit(id, 0)
			a.wantRows(row{included: 100, overage: 70})
			a.wantCredits(50, 0)
		},
	}.run(t)
}

func TestHeadroomHoldsBackTheLastTokens(t *testing.T) {
	cases{
		"explain shows what is left of it": func(a account) {
			a.putPolicy(limits(prepaid(100, "headroom", "20%")))
			for _, want := range []int64{20, 5, 0} {
				testutil.Equal(a.t, "the headroom", call[api.Explanation](a.store, "POST /v1/explain", a.request()).Headroom["bill"], want)
				a.take(15, "priority", true)
			}
		},
		"credits arrive after the headroom is used": func(a account) {
			a.putPolicy(limits(prepaid(1000, "headroom", "20%")))
			a.take(800)
			a.deny(1)
			a.take(200, "priority", true)
			a.grant(150)
			a.take(1)
			a.wantLeft(149)
			a.wantRows(row{included: 1000, credits: 1})
		},
		"the allowance pays first": func(a account) {
			a.putPolicy(limits(prepaid(1000, "headroom", "20%")))
			a.grant(500)
			a.take(1000)
			a.wantRows(row{included: 1000})
			a.wantLeft(300)
			a.take(50, "priority", true)
			a.wantLeft(300)
			a.deny(301)
			a.wantLeft(450, "priority", true)
			a.advance(window)
			a.wantLeft(1250)
		},
		"a refund of a take with priority restores the headroom": func(a account) {
			a.putPolicy(limits(prepaid(1000, "headroom", "20%")))
			a.refund("receipt", a.take(200, "priority", true))
			a.wantLeft(800)
		},
	}.run(t)
}

func TestALimitWithOverageDeniesNothing(t *testing.T) {
	cases{
		"without credits": func(a account) {
			a.putPolicy(limits(bill(100, "overage", true, "warn_at", "80%")))
			receipt := a.take(250)
			a.commit(a.reserve(10), 500)
			a.wantRows(row{included: 100, overage: 650})
			testutil.Equal(a.t, "warnings", len(a.warnings), 1)
			a.refund("receipt", receipt)
			a.advance(window)
			a.wantRows(row{included: 100, overage: 400})
			a.wantLeft(100)
		},
		"credits pay first, and there is no debt": func(a account) {
			a.putPolicy(limits(prepaid(100, "overage", true)))
			a.grant(50)
			a.take(200)
			a.take(30, "overdraw", true)
			a.commit(a.reserve(10), 20)
			a.grant(40)
			a.wantRows(row{included: 100, credits: 50, overage: 100})
			a.wantCredits(40, 0)
		},
		"other limits still deny": func(a account) {
			a.putPolicy(limits(bill(10, "overage", true), burst(50)))
			a.take(40)
			a.deny(40)
			a.wantRows(row{included: 10, overage: 30})
		},
		"in a plan": func(a account) {
			a.putPolicy(limits(bill(100)), "plans", object{"pro": []object{{"name": "bill", "overage": true}}})
			a.take(100)
			a.deny(30)
			a.override("plan", "pro")
			a.take(30)
			a.removeOverride()
			a.deny(1)
			a.wantRows(row{included: 100, overage: 30})
		},
		"in an override": func(a account) {
			a = a.beforeFinalizing()
			a.putPolicy(limits(bill(100)))
			a.putList([]object{with(renamed(200), "overage", true)})
			a.take(230)
			a.wantRows(row{included: 200, overage: 30})
		},
	}.run(t)
}

func TestAReceiptRefundsItsTakeOnce(t *testing.T) {
	cases{
		"twenty times, after the window": func(a account) {
			a.putPolicy(limits(prepaid(100)))
			a.grant(1000)
			a.take(1050)
			receipt := a.take(50)
			a.advance(window)
			for range 20 {
				a.refund("receipt", receipt)
			}
			a.wantRows(row{included: 100, credits: 950})
			a.wantCredits(50, 0)
		},
		"parts add up to the cost": func(a account) {
			a.putPolicy(limits(bill(100)))
			receipt := a.take(50)
			a.take(50) // at the same time, and with the same cost
			for _, want := range []int64{30, 20, 0} {
				testutil.Equal(a.t, "refunded", a.refund("receipt", receipt, "cost", 30).Refunded, want)
			}
			a.wantRows(row{included: 50})
			a.wantLeft(50)
		},
		"equal takes have receipts of their own": func(a account) {
			a.putPolicy(limits(bill(100)))
			first, second := a.take(30), a.take(30)
			a.refund("receipt", first)
			a.refund("receipt", second)
			a.wantRows()
		},
		"a retry has the same receipt": func(a account) {
			a.putPolicy(limits(bill(100)))
			a.take(40)
			for range 2 {
				a.refund("receipt", a.take(30, "request_id", "r"))
			}
			a.wantRows(row{included: 40})
		},
		"a commit's receipt": func(a account) {
			a.putPolicy(limits(prepaid(100)))
			org, also := organization(a, prepaid(0))
			a.take(15)
			org.grant(500)
			id := a.reserve(10, "also", also)
			a.advance(window)
			receipt := a.commit(id, 80)
			testutil.Equal(a.t, "the receipt of a repeated commit", a.commit(id, 80), receipt)
			for range 2 {
				a.refund("receipt", receipt, "also", also)
			}
			a.wantRows(row{included: 15})
			org.wantCredits(500, 0)
		},
		"after the limit was renamed": func(a account) {
			a.putPolicy(limits(prepaid(100), burst(100)))
			a.grant(50)
			receipt := a.take(1, "costs", object{"bill": 130})
			a.putPolicy(limits(prepaid(100, "name", "hour"), burst(100)))
			a.refund("receipt", receipt)
			a.wantRows()
			a.wantCredits(50, 0)
		},
		"a made-up receipt changes no finished or later bill": func(a account) {
			a.putPolicy(limits(prepaid(1000)))
			a.grant(20_000)
			a.take(5000)
			a.advance(window)
			for _, at := range []time.Time{start, a.now, a.now.Add(time.Minute), a.now.Add(window)} {
				for _, receipt := range a.madeUpReceipts(at, 5000) {
					a.tryRefund(receipt)
				}
			}
			a.advance(time.Minute)
			a.take(5000)
			a.advance(window)
			a.take(5000)
			a.wantRows(row{included: 1000, credits: 4000}, row{window: 1, included: 1000, credits: 4000},
				row{window: 2, included: 1000, credits: 4000})
			a.wantCredits(8000, 0)
		},
	}.run(t)
}
