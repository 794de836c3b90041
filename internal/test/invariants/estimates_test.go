package invariants

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func (s *store) cancel(id string) {
	s.t.Helper()
	call[any](s, "POST /v1/reservations/"+id+"/cancel", nil)
}

// withOverage gives a an allowance of 1,000, credits, and 5,000 tokens of overage. It returns their receipt.
func (a account) withOverage() (receipt string) {
	a.t.Helper()
	a.putPolicy(limits(prepaid(1000, "overage", true)), "plans", object{"pro": []object{{"name": "bill", "rate": 10_000}}})
	receipt = a.take(6000)
	a.advance(time.Second)
	return receipt
}

func TestAReturnLeavesWhatWasPaidBefore(t *testing.T) {
	cases{
		"credits that have expired since": func(a account) {
			a.putPolicy(limits(prepaid(1000)), "plans", object{"pro": []object{{"name": "bill", "rate": 10_000}}})
			a.grant(5000, "expires_at", a.now.Add(time.Minute))
			a.take(6000)
			a.advance(2 * time.Minute)
			a.override("plan", "pro")
			for range 3 {
				a.commit(a.reserve(2000), 100)
			}
			a.wantLeft(8700)
			a.wantRows(row{included: 1300, credits: 5000})
		},
		"overage before an upgrade": func(a account) {
			a.withOverage()
			a.override("plan", "pro")
			a.cancel(a.reserve(5000))
			a.wantRows(row{included: 1000, overage: 5000})
			a.wantLeft(9000)
		},
		"overage before a top-up": func(a account) {
			a.withOverage()
			a.grant(5000)
			a.cancel(a.reserve(5000))
			a.wantRows(row{included: 1000, overage: 5000})
			a.wantCredits(5000, 0)
		},
		"unless its take is from then": func(a account) {
			receipt := a.withOverage()
			a.override("plan", "pro")
			a.take(300)
			a.refund("receipt", receipt, "cost", 200)
			a.wantRows(row{included: 1300, overage: 4800})
		},
		"or it has no receipt, and finds too little": func(a account) {
			a.withOverage()
			a.override("plan", "pro")
			a.take(300)
			a.refund("cost", 500)
			a.wantRows(row{included: 1000, overage: 4800})
			a.wantLeft(9000)
		},
	}.run(t)
}

func TestAnImportKeepsHowARowWasPaid(t *testing.T) {
	usesCredits := func(a account) (receipt string) {
		a.putPolicy(limits(prepaid(1000)))
		a.grant(500)
		receipt = a.take(1400)
		a.advance(time.Second)
		return receipt
	}
	cases{
		"a lower count": func(a account) {
			receipt := usesCredits(a)
			a.importUsage(1300)
			a.refund("receipt", receipt)
			a.wantRows(row{included: 900, credits: 400})
			a.wantCredits(100, 0)
			a.wantLeft(200)
			a.refund("cost", 50)
			a.wantCredits(150, 0)
		},
		"a higher one": func(a account) {
			usesCredits(a)
			a.importUsage(1450)
			a.wantRows(row{included: 1000, credits: 400, overage: 50})
			a.wantLeft(100)
		},
		"the same one": func(a account) {
			receipt := usesCredits(a)
			a.importUsage(1400)
			a.wantRows(row{included: 1000, credits: 400})
			a.refund("receipt", receipt)
			a.wantLeft(1500)
		},
		"one below the credits": func(a account) {
			usesCredits(a)
			rows := []api.UsageRow{{Key: "other", Used: 5}, {Key: a.Key, Used: 399}}
			result := call[api.UsageImportResult](a.store, "POST /v1/usage", api.UsageImport{Policy: a.Policy, Usage: rows})
			testutil.Contains(a.t, "the result", asJSON(result), `"imported":0,"errors":[{"index":1`)
			testutil.Contains(a.t, "the result", asJSON(result), "credits have paid 400")
			a.wantRows(row{included: 1000, credits: 400})
		},
		"or while they have paid an estimate": func(a account) {
			usesCredits(a)
			open := a.reserve(100)
			rows := []api.UsageRow{{Key: a.Key, Used: 1450}}
			result := call[api.UsageImportResult](a.store, "POST /v1/usage", api.UsageImport{Policy: a.Policy, Usage: rows})
			testutil.Contains(a.t, "the result", asJSON(result), "open reservation")
			a.importUsage(1500)
			a.commit(open, 10)
			a.wantCredits(90, 0)
		},
		"a debt": func(a account) {
			usesCredits(a)
			a.overdraw(400)
			a.importUsage(1700)
			a.wantRows(row{included: 1000, credits: 500, owed: 200})
			a.grant(300)
			a.wantRows(row{included: 1000, credits: 700})
			a.wantCredits(100, 0)
		},
		"a debt without credits": func(a account) {
			a.putPolicy(limits(bill(1000)))
			a.commit(a.reserve(100), 1400)
			a.importUsage(1399)
			a.wantRows(row{included: 1000, owed: 399})
			a.advance(window)
			a.take(100)
			a.importUsage(101)
			a.wantLeft(500)
		},
		"what a larger plan has covered": func(a account) {
			a.putPolicy(limits(bill(10_000)))
			a.take(9000)
			a.putPolicy(limits(bill(1000)))
			a.importUsage(8999)
			a.putPolicy(limits(bill(10_000)))
			a.wantLeft(1001)
		},
		"overage before an upgrade": func(a account) {
			a.withOverage()
			a.override("plan", "pro")
			a.importUsage(6100)
			a.wantRows(row{included: 1100, overage: 5000})
			a.wantLeft(8900)
		},
	}.run(t)
}

func TestWarningsCountWhatWasCommitted(t *testing.T) {
	cases{
		"while calls overlap in overage": func(a account) {
			a.putPolicy(limits(bill(10_000, "overage", true, "warn_at", thresholds)))
			open := a.reserve(9000)
			for _, want := range [][]string{nil, {"80%: 8000/10000"}, {"100%: 10000/10000"}, nil} {
				next := a.reserve(9000)
				a.commit(open, 4000)
				a.wantWarnings(want...)
				open = next
			}
		},
		"in this period": func(a account) {
			a.withPlans("credits", true, "warn_at", thresholds)
			a.override("plan", "free")
			a.goTo(time.January, 10)
			a.grant(50_000)
			a.take(51_000)
			a.wantWarnings("80%: 51000/51000", "100%: 51000/51000")
			a.goTo(time.January, 12)
			a.override("plan", "pro", "starts_on", 12)
			a.take(1)
			a.wantWarnings()
		},
		"or of a pack that lasts many windows": func(a account) {
			a.putPolicy(limits(prepaid(0, "warn_at", thresholds)))
			for range 2 {
				a.grant(1000)
				for i := range 10 {
					a.take(100)
					switch a.advance(window); i {
					case 7:
						a.wantWarnings("80%: 800/1000")
					case 9:
						a.wantWarnings("100%: 1000/1000")
					default:
						a.wantWarnings()
					}
				}
				a.deny(1)
				a.advance(window)
				a.wantWarnings()
			}
		},
		"or of each pack, if a window has many": func(a account) {
			a.putPolicy(limits(prepaid(0, "warn_at", "80%")))
			a.grant(1000)
			for range 8 {
				a.take(799)
				a.wantWarnings()
				a.take(101)
				a.wantWarnings("80%: 900/1000")
				a.grant(1000)
				a.take(100)
			}
		},
		"but not of the allowance before it": func(a account) {
			a.putPolicy(limits(prepaid(10_000, "warn_at", thresholds)))
			a.take(6000)
			a.grant(5000)
			a.putPolicy(limits(prepaid(0, "warn_at", thresholds)))
			a.take(3999)
			a.wantWarnings()
			a.take(1)
			a.wantWarnings("80%: 4000/5000")
		},
		"even if its last tokens are too few for a take": func(a account) {
			a.putPolicy(limits(prepaid(0, "warn_at", "100%")))
			a.grant(1000)
			a.take(995)
			a.advance(window)
			a.deny(10)
			a.wantWarnings("100%: 995/1000")
		},
	}.run(t)
}

func TestACommitCanBeRefundedAfterItsRowWasDropped(t *testing.T) {
	cases{
		"because a refund had emptied it": func(a account) {
			a.putPolicy(limits(bill(1000)))
			open := a.reserve(100)
			a.refund("cost", 100)
			a.advance(window)
			a.take(7)
			receipt := a.commit(open, 300)
			a.wantRows(row{included: 200}, row{window: 1, included: 7})
			a.refund("receipt", receipt)
			a.wantRows(row{window: 1, included: 7})
		},
	}.run(t)
}
