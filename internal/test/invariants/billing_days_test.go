package invariants

import (
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// goTo moves the clock to noon of a day in 2026.
func (s *store) goTo(month time.Month, day int) {
	s.advance(time.Date(2026, month, day, 12, 0, 0, 0, time.UTC).Sub(s.now))
}

// wantWaitUntil checks that a take is denied until the beginning of a day in 2026.
func (a account) wantWaitUntil(cost int64, month time.Month, day int) {
	a.t.Helper()
	until := a.now.Add(time.Duration(a.decide(cost).RetryAfterMS) * time.Millisecond)
	testutil.Equal(a.t, "the end of the wait", until.Round(time.Second), time.Date(2026, month, day, 0, 0, 0, 0, time.UTC))
}

func TestAKeyKeepsItsBillingDay(t *testing.T) {
	for name, change := range map[string]func(a account){
		"a plan":       func(a account) { a.override("plan", "free") },
		"a trial":      func(a account) { a.override("plan", "free", "ttl", "60d") },
		"a suspension": func(a account) { a.override("action", "deny"); a.deny(1); a.override("plan", "free") },
		"a contract": func(a account) {
			a.override("limits", []object{bill(5000, "per", "month", "starts_on", 17)})
			a.override("plan", "free")
		},
		"a narrower prefix": func(a account) {
			a.account("p", "{acme}*").override("plan", "pro", "starts_on", 17)
			a.removeOverride()
			a.account("p", "{acme}a*").override("plan", "free")
		},
		"the plan of a prefix": func(a account) {
			a.account("p", "{acme}*").override("plan", "pro", "starts_on", 17)
			a.removeOverride()
			a.override("plan", "free")
		},
	} {
		cases{name: func(a account) {
			a.withPlans()
			a.goTo(time.January, 20)
			a.override("plan", "pro", "starts_on", 17)
			a.take(1000)
			change(a)
			a.wantWaitUntil(1, time.February, 17)
			testutil.Equal(a.t, "the number of rows", len(a.rows()), 1)
		}}.run(t)
	}
	cases{"but not in a file": func(a account) {
		a.withPlans()
		a.override("plan", "pro", "starts_on", 17)
		a.override("plan", "pro", "from_file", true)
		testutil.Equal(a.t, "the day", a.explain().Override.StartsOn, 0)
	}}.run(t)
}

func TestAMoveOfTheBillingDay(t *testing.T) {
	// move uses 4,000 of the month that ends on February 1, and changes the plan on January 10.
	move := func(a account, fields ...any) (receipt string) {
		a.withPlans()
		a.override("plan", "pro")
		a.goTo(time.January, 10)
		receipt = a.take(4000)
		a.advance(time.Second)
		a.override(fields...)
		return receipt
	}
	cases{
		"to today begins a new period, which no earlier refund reaches": func(a account) {
			receipt := move(a, "plan", "free", "starts_on", 10)
			a.take(600)
			a.override("plan", "free", "starts_on", 10, "reason", "the webhook came twice")
			a.refund("receipt", receipt)
			a.wantLeft(400)
			a.wantWaitUntil(401, time.February, 10)
		},
		"to today begins none for a trial": func(a account) {
			move(a, "plan", "free", "starts_on", 10, "ttl", "60d")
			a.wantWaitUntil(1, time.February, 1)
		},
		"to an earlier day lets the tokens count no longer": func(a account) {
			move(a, "plan", "pro", "starts_on", 5)
			a.take(700)
			a.wantWaitUntil(301, time.February, 1)
			a.wantWaitUntil(4301, time.February, 5)
			a.goTo(time.February, 1)
			a.wantLeft(4300)
		},
		"to a later day ends them on that day": func(a account) {
			receipt := move(a, "plan", "pro", "starts_on", 17)
			a.take(700)
			a.wantWaitUntil(301, time.January, 17)
			a.wantWaitUntil(5000, time.January, 17)
			a.goTo(time.January, 17)
			a.take(900)
			a.refund("receipt", receipt)
			a.wantLeft(4100)
			a.goTo(time.February, 1)
			a.wantLeft(4100)
		},
		"to a later day, and back before that day, gives no second allowance": func(a account) {
			move(a, "plan", "pro", "starts_on", 11)
			a.advance(time.Second)
			a.override("plan", "pro", "starts_on", 1)
			a.wantWaitUntil(1001, time.February, 1)
		},
		"to a later day leaves a debt to the month that begins then": func(a account) {
			move(a, "plan", "pro", "starts_on", 17)
			a.commit(a.reserve(10), 1300)
			a.goTo(time.January, 17)
			a.wantLeft(4700)
		},
		"to a later day leaves a take that waits to the month that begins then": func(a account) {
			move(a, "plan", "pro", "starts_on", 11)
			a.advance(12*time.Hour - time.Minute)
			a.take(3000, "max_wait_ms", 120_000)
			a.advance(2 * time.Minute)
			a.wantLeft(2000)
		},
		"to a later day keeps a late commit out of the month that begins then": func(a account) {
			a.withPlans()
			a.override("plan", "pro")
			a.goTo(time.January, 10)
			a.advance(12*time.Hour - time.Minute)
			id := a.reserve(10)
			a.advance(time.Second)
			a.override("plan", "pro", "starts_on", 11)
			a.advance(2 * time.Minute)
			a.commit(id, 4000)
			a.wantLeft(5000)
		},
		"leaves a refund with the tokens of its own window": func(a account) {
			receipt := move(a, "plan", "pro", "starts_on", 5)
			a.take(700)
			a.refund("receipt", receipt, "cost", 1000)
			a.wantLeft(1300)
			a.goTo(time.February, 1)
			a.refund("receipt", receipt)
			a.wantLeft(4300)
		},
		"and another keep each window's tokens apart": func(a account) {
			move(a, "plan", "pro", "starts_on", 5)
			a.take(700)
			a.advance(time.Second)
			a.override("plan", "pro", "starts_on", 6)
			a.take(30)
			a.goTo(time.February, 1)
			a.wantLeft(4270)
			a.goTo(time.February, 5)
			a.wantLeft(4970)
		},
		"and a hundred more keep each window's tokens apart": func(a account) {
			move(a, "plan", "pro", "starts_on", 5)
			for i := range 100 {
				a.take(10)
				a.advance(time.Second)
				a.override("plan", "pro", "starts_on", 2+i%5)
			}
			a.goTo(time.February, 1)
			a.wantLeft(4000)
			a.goTo(time.February, 4)
			a.wantLeft(4000 + 3*200)
		},
		"and two more let no refund of an ended window reach a later one": func(a account) {
			move(a, "plan", "pro", "starts_on", 17)
			receipt := a.take(700)
			a.goTo(time.January, 18)
			a.take(4000)
			a.advance(time.Second)
			a.override("plan", "pro", "starts_on", 20)
			a.advance(time.Second)
			a.override("plan", "pro", "starts_on", 21)
			a.refund("receipt", receipt)
			a.wantLeft(1000)
		},
		"to today keeps earlier refunds away even if the key is idle for hours": func(a account) {
			receipt := move(a, "plan", "free", "starts_on", 10)
			for range 5 {
				a.advance(time.Hour)
			}
			a.take(600)
			a.refund("receipt", receipt)
			a.wantLeft(400)
		},
		"to today begins a new period for the idle keys of a prefix": func(a account) {
			a.withPlans()
			prefix := a.account("p", "{acme}*")
			prefix.override("plan", "pro")
			a.goTo(time.January, 10)
			a.take(4000)
			prefix.override("plan", "free", "starts_on", 10)
			a.advance(2 * day)
			a.wantLeft(1000)
		},
		"to today begins a new period for an idle key that had lost the limit": func(a account) {
			a = a.beforeFinalizing()
			a.withPlans("keep", 0)
			a.override("plan", "pro")
			a.goTo(time.January, 10)
			a.take(4000)
			a.putList([]object{{"name": "other", "rate": 1, "per": "1000h"}})
			a.take(1)
			a.override("plan", "free", "starts_on", 10)
			a.advance(2 * day)
			a.wantLeft(1000)
		},
		"to today begins no period twice": func(a account) {
			move(a, "plan", "free", "starts_on", 10)
			a.take(1000)
			a.override("plan", "free", "starts_on", 5, "ttl", "1s")
			a.deny(1)
			a.advance(2 * time.Second)
			a.wantWaitUntil(1, time.February, 10)
		},
		"with the plan that follows waits for that plan": func(a account) {
			move(a, "plan", "pro", "ttl", "7d", "then", object{"plan": "free", "starts_on": 17})
			a.wantWaitUntil(1001, time.February, 1)
			a.advance(7*day + time.Second)
			a.wantLeft(1000)
		},
		"and an import leave nothing for an earlier receipt": func(a account) {
			receipt := move(a, "plan", "free", "starts_on", 10)
			a.importUsage(600)
			a.refund("receipt", receipt)
			a.wantLeft(400)
		},
		"and a reset leave nothing for an earlier receipt": func(a account) {
			receipt := move(a, "plan", "free", "starts_on", 5)
			a.reset("keep_usage", false)
			a.take(600)
			a.refund("receipt", receipt)
			a.wantLeft(400)
		},
		"counts if only the window's end moves": func(a account) {
			a.withPlans()
			a.override("plan", "free", "starts_on", 28)
			a.goTo(time.March, 10)
			a.take(1000)
			a.override("plan", "free", "starts_on", 31)
			a.wantWaitUntil(1, time.March, 28)
		},
		"outlasts another time zone": func(a account) {
			move(a, "plan", "pro", "starts_on", 6)
			a.take(1)
			a.putPolicy(call[object](a.store, "GET /v1/policies/p", nil), "time_zone", "Europe/Berlin")
			a.wantWaitUntil(1000, time.February, 1)
		},
		"keeps the tokens of a take that waits": func(a account) {
			a.withPlans()
			a.override("plan", "free")
			a.advance(31*day - time.Minute)
			a.take(1000)
			a.take(500, "max_wait_ms", 120_000)
			a.override("plan", "free", "starts_on", 15)
			a.deny(1)
			a.advance(2 * time.Minute)
			a.wantLeft(500)
		},
		"keeps a debt": func(a account) {
			a.withPlans()
			a.override("plan", "free")
			a.goTo(time.January, 10)
			a.commit(a.reserve(10), 1300)
			a.advance(time.Second)
			a.override("plan", "free", "starts_on", 10)
			a.wantLeft(700)
		},
		"is not repeated by a commit under a deny": func(a account) {
			a.withPlans()
			a.goTo(time.January, 10)
			a.override("plan", "pro", "starts_on", 10)
			id := a.reserve(4000)
			a.advance(time.Second)
			a.override("plan", "pro", "starts_on", 17)
			a.override("action", "deny")
			a.commit(id, 3000)
			a.override("plan", "pro")
			a.wantLeft(2000)
		},
		"charges a higher commit to its reservation's window": func(a account) {
			a.withPlans()
			a.override("plan", "pro")
			a.goTo(time.January, 10)
			id := a.reserve(10)
			a.advance(time.Second)
			a.override("plan", "pro", "starts_on", 5)
			a.commit(id, 4000)
			a.wantLeft(1000)
			a.goTo(time.February, 1)
			a.wantLeft(5000)
		},
	}.run(t)
}

// Each case wants one result in format 12, and another in the newest format.
func TestAPaidMonthStartsFullOnceTheClusterIsFinalized(t *testing.T) {
	// overage uses some tokens of the current month, and returns how many of them are billed.
	overage := func(a account, tokens int64) int64 {
		a.take(tokens)
		rows := a.rows()
		return rows[len(rows)-1].overage
	}
	for name, c := range map[string]struct {
		run  func(a account) int64
		want [2]int64
	}{
		"the overage after a trial that ends on the billing day": {func(a account) int64 {
			a.override("plan", "free")
			a.goTo(time.January, 10)
			a.take(1000)
			a.override("plan", "metered", "starts_on", 24)
			a.goTo(time.January, 24)
			return overage(a, 10_000)
		}, [2]int64{1000, 0}},
		"the overage after a move a week ahead": {func(a account) int64 {
			a.override("plan", "metered", "starts_on", 17)
			a.goTo(time.January, 25)
			a.take(10_000)
			a.override("plan", "metered", "starts_on", 1)
			a.goTo(time.February, 1)
			return overage(a, 8000)
		}, [2]int64{8000, 0}},
		"the tokens left after a new billing day beneath a trial": {func(a account) int64 {
			a.override("plan", "starter", "starts_on", 20)
			a.goTo(time.January, 10)
			a.take(2000)
			a.override("plan", "metered", "ttl", "2d")
			a.override("plan", "starter", "starts_on", 10)
			a.advance(5 * day)
			return a.left()
		}, [2]int64{0, 2000}},
		"the tokens left after a trial with its own billing day": {func(a account) int64 {
			a.override("plan", "starter", "starts_on", 20)
			a.goTo(time.January, 10)
			a.take(2000)
			a.override("plan", "metered", "ttl", "2d", "starts_on", 10)
			a.advance(5 * day)
			return a.left()
		}, [2]int64{0, 0}},
	} {
		for i, format := range []uint8{formats.FullMonths.Since() - 1, header.Newest} {
			t.Run(fmt.Sprint(name, ", format ", format), func(t *testing.T) {
				a := newStore(t, format).account("p", "{acme}ann")
				a.putPolicy(limits(bill(1000, "per", "month")), "plans", object{
					"free":    []object{},
					"starter": []object{{"name": "bill", "rate": 2000}},
					"metered": []object{{"name": "bill", "rate": 10_000, "overage": true}},
				})
				testutil.Equal(t, name, c.run(a), c.want[i])
			})
		}
	}
}

func TestAMoveFromBeforeTheUpgradeEndsOnTheNextBillingDay(t *testing.T) {
	a := newStore(t, formats.FullMonths.Since()-1).account("p", "{acme}ann")
	a.withPlans()
	a.override("plan", "pro")
	a.goTo(time.January, 10)
	a.take(5000)
	a.override("plan", "pro", "starts_on", 17)
	a.wantWaitUntil(1, time.February, 1)

	a.change(catalogfsm.Command{SetFormat: &catalogfsm.SetFormat{Format: header.Newest, Secret: make([]byte, 16)}})
	a.wantWaitUntil(1, time.January, 17)
	a.goTo(time.January, 17)
	a.wantLeft(5000)
}

func TestAnExportThatBeginsWhereTheLastHasEndedGetsEachRowOnce(t *testing.T) {
	s := newStore(t, header.Newest)
	upgrades, late := s.account("p", "upgrades"), s.account("p", "late")
	late.withPlans()
	upgrades.override("plan", "free", "starts_on", 5)
	late.override("plan", "pro", "starts_on", 30)
	after, exported := "2026-01-01", map[string]int64{}
	export := func() {
		list := call[api.UsageList](s, "GET /v1/usage?policy=p&ended_after="+after, nil)
		testutil.Equal(t, "what is incomplete", asJSON(list.Incomplete), "null")
		for _, u := range list.Usage {
			exported[u.Key] += u.Used
		}
		after = list.EndedBy.Format(time.RFC3339Nano)
	}
	for day := 1; day <= 90; day++ {
		if s.goTo(time.January, day); day == 31+20 {
			upgrades.override("plan", "pro", "starts_on", 20)
		}
		upgrades.take(1)
		late.take(1)
		if s.now.Day() == 5 || s.now.Day() == 28 {
			export()
		}
	}
	s.goTo(time.June, 1)
	export()
	testutil.Equal(t, "the exported tokens", asJSON(exported), `{"late":90,"upgrades":90}`)

	for query, want := range map[string]string{
		"ended_by=2026-06-02":                        "in the future",
		"ended_after=2026-06-02":                     "in the future",
		"ended_by=2026-05-01&window=all":             "can't be combined",
		"ended_after=2026-05-01&ended_by=2026-04-01": "later than",
	} {
		_, problem := try[any](s, "GET /v1/usage?policy=p&"+query, nil)
		testutil.Contains(t, "the problem", asJSON(problem), want)
	}
}

func TestADowngradeAtRenewalEndsWithThePeriod(t *testing.T) {
	cases{"": func(a account) {
		a.withPlans("warn_at", thresholds)
		a.goTo(time.January, 20)
		a.override("plan", "pro", "starts_on", 17)
		a.take(2000)
		o := call[api.Override](a.store, "PUT "+a.overrides(), object{"key": a.Key, "plan": "pro", "until": "renewal", "then": object{"plan": "free"}})
		testutil.Equal(a.t, "until", o.Until, "2026-02-17T00:00:00Z")
		a.advance(time.Date(2026, time.February, 17, 0, 0, 0, -1, time.UTC).Sub(a.now))
		a.wantLeft(3000)
		a.advance(1)
		a.wantLeft(1000)
		a.wantWarnings()
		for until, want := range map[string]string{"2026-02-16": "has passed", "2028-01-01": "366 days", "soon": "use renewal"} {
			_, problem := try[any](a.store, "PUT "+a.overrides(), object{"key": a.Key, "plan": "pro", "until": until})
			testutil.Contains(a.t, "the problem", asJSON(problem), want)
		}
	}}.run(t)
}

func TestAPlanThatEndsWithItsWindowGivesNothingOfTheNext(t *testing.T) {
	// downgrade goes to the next window, but the catalog has yet to remove the plan.
	downgrade := func(a account) {
		a.override("plan", "pro", "until", "renewal", "then", object{"plan": "free"})
		a.warnings, a.now = nil, start.Add(window+time.Millisecond)
	}
	onPro := func(a account, fields ...any) {
		plans := object{"free": []object{{"name": "bill", "rate": 1000}}, "pro": []object{{"name": "bill", "rate": 10_000}}}
		a.putPolicy(limits(bill(1000, append(fields, "warn_at", thresholds)...)), "plans", plans)
		a.override("plan", "pro")
		a.take(9000)
	}
	cases{
		"to a take": func(a account) {
			onPro(a)
			open := a.reserve(100)
			downgrade(a)
			a.take(700)
			a.commit(open, 1000)
			a.deny(301)
			a.wantWarnings()
			a.advance(time.Second)
			a.wantLeft(300)
			a.wantRows(row{included: 10_000}, row{window: 1, included: 700})
		},
		"nor does a boost that ends with it, or the contract": func(a account) {
			onPro(a)
			a.override("limits", []object{{"name": "bill", "rate": 15_000}})
			a.override("limits", []object{{"name": "bill", "rate": 20_000}}, "until", "renewal")
			a.take(11_000)
			downgrade(a)
			a.wantLeft(1000)
			a.take(1000)
			a.deny(1)
			a.advance(time.Second)
			a.wantRows(row{included: 20_000}, row{window: 1, included: 1000})
		},
		"a boost that ends alone leaves the contract": func(a account) {
			onPro(a)
			a.override("limits", []object{{"name": "bill", "rate": 15_000}})
			a.override("limits", []object{{"name": "bill", "rate": 20_000}}, "until", "renewal")
			a.now = start.Add(window + time.Millisecond)
			a.wantLeft(15_000)
		},
		"a boost that lasts longer stays": func(a account) {
			onPro(a)
			a.override("limits", []object{{"name": "bill", "rate": 12_000}}, "ttl", "3h")
			a.override("plan", "pro", "until", "renewal", "then", object{"plan": "free"})
			a.now = start.Add(window + time.Millisecond)
			a.wantLeft(12_000)
		},
		"a key's boost ends with the plan of its tag": func(a account) {
			onPro(a)
			a.removeOverride()
			a.account(a.Policy, "{acme}*").override("plan", "pro", "until", "renewal", "then", object{"plan": "free"})
			a.override("limits", []object{{"name": "bill", "rate": 20_000}}, "until", "renewal")
			a.now = start.Add(window + time.Millisecond)
			a.wantLeft(1000)
		},
		"a trial ends above a plan that ends later": func(a account) {
			onPro(a)
			a.override("plan", "free", "ttl", "5h", "then", object{"plan": "free"})
			a.override("plan", "pro", "until", "renewal")
			a.now = start.Add(window + time.Millisecond)
			a.wantLeft(1000)
		},
		"to a debt with credits": func(a account) {
			onPro(a, "credits", true)
			a.commit(a.reserve(100), 7000)
			downgrade(a)
			a.advance(time.Second)
			a.wantRows(row{included: 11_000, owed: 5000})
			a.advance(window)
			a.wantCredits(0, 4000)
		},
		"or without": func(a account) {
			onPro(a)
			a.commit(a.reserve(100), 7000)
			downgrade(a)
			a.advance(time.Second)
			a.wantRows(row{included: 11_000, overage: 5000})
			a.wantLeft(0)
		},
		"unless the customer has stayed": func(a account) {
			onPro(a)
			a.commit(a.reserve(100), 7000)
			a.override("plan", "pro", "until", "renewal", "then", object{"plan": "free"})
			a.override("plan", "pro")
			a.advance(window)
			a.wantLeft(4000)
		},
	}.run(t)
}

func TestAPaidMonthThatEndsByItselfBeginsANewPeriod(t *testing.T) {
	for name, end := range map[string][]any{
		"until":        {"until", "renewal"},
		"ttl and then": {"ttl", "31d", "then", object{"plan": "free"}},
	} {
		cases{name: func(a account) {
			a.withPlans()
			a.goTo(time.January, 10)
			a.override("plan", "pro", "ttl", "14d")
			a.take(5000)
			a.goTo(time.January, 20)
			a.override(append(end, "plan", "pro", "starts_on", 20)...)
			a.take(500)
			a.wantLeft(4500)
			a.wantWaitUntil(4501, time.February, 20)
		}}.run(t)
	}
}
