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

// revision returns that of the account's policy.
func (a account) revision() uint64 { return a.node.CatalogView().Policy(a.Policy).Doc.Revision }

// withEmptyPlan stores a policy of 100 tokens a month, in which the plan basic changes nothing.
func (a account) withEmptyPlan() {
	plans := object{"basic": []object{}, "pro": []object{{"name": "bill", "rate": 5000}}}
	a.putPolicy(limits(bill(100, "per", "month")), "plans", plans)
}

func raisedTo(rate int64) []object { return []object{{"name": "bill", "rate": rate}} }

func TestAssigningTheSamePlanAgainChangesNothing(t *testing.T) {
	for _, plan := range []string{"basic", "pro"} {
		for name, layer := range map[string][]any{
			"a trial":               {"plan", "pro", "ttl", "7d"},
			"a trial with a day":    {"plan", "pro", "ttl", "7d", "starts_on", 9},
			"a contract":            {"limits", raisedTo(7000)},
			"a contract with a day": {"limits", []object{{"name": "bill", "starts_on": 9}}},
			"a boost":               {"limits", raisedTo(7000), "ttl", "7d"},
		} {
			cases{name + " on " + plan: func(a account) {
				a.withEmptyPlan()
				a.override("plan", plan, "starts_on", 17)
				a.override(layer...)
				before := a.revision()
				a.override("plan", plan)
				testutil.Equal(a.t, "the revision", a.revision(), before)
			}}.run(t)
		}
	}
	cases{
		"except the scheduled plan and the trial's billing day": func(a account) {
			a.withEmptyPlan()
			a.override("plan", "basic", "starts_on", 17, "ttl", "1d", "then", object{"plan": "pro"})
			a.override("plan", "pro", "ttl", "7d")
			a.override("plan", "basic", "starts_on", 20)
			a.take(5000)
			a.wantWaitUntil(1, time.January, 20)
			a.goTo(time.January, 21)
			a.wantLeft(100)
		},
		"nor does an empty plan that follows itself": func(a account) {
			a.withEmptyPlan()
			a.override("plan", "basic", "ttl", "1d", "then", object{"plan": "basic"})
			a.override("limits", raisedTo(7000))
			a.advance(2 * day)
			a.wantLeft(7000)
		},
	}.run(t)
}

func TestADenyOnATagCoversAllOfItsKeys(t *testing.T) {
	for name, own := range map[string][]any{
		"a plan":     {"plan", "pro"},
		"a trial":    {"plan", "pro", "ttl", "7d"},
		"a contract": {"limits", raisedTo(5000)},
	} {
		cases{"with " + name: func(a account) {
			a.withEmptyPlan()
			a.override(own...)
			a.take(1000)
			a.account("p", "{acme}*").override("action", "deny", "ttl", "1h")
			a.deny(1)
			x := call[api.Explanation](a.store, "POST /v1/explain?include=kinds", a.request())
			testutil.Equal(a.t, "the explanation passes", x.Passes, false)
			deny := x.Layers[len(x.Layers)-1]
			testutil.Equal(a.t, "the last layer", fmt.Sprint(deny.Override.Action, " ", deny.Hidden), "deny false")
			a.advance(time.Hour)
			a.wantLeft(4000)
		}}.run(t)
	}
	cases{
		"but not one with its own allow": func(a account) {
			a.withEmptyPlan()
			a.override("action", "allow")
			a.account("p", "{acme}*").override("action", "deny")
			testutil.Equal(a.t, "the take is allowed", a.decide(1).Allowed, true)
		},
		"unlike one on another prefix": func(a account) {
			a.withEmptyPlan()
			a.override("plan", "pro")
			for _, prefix := range []string{"*", "{acme*", "{acme}a*"} {
				a.account("p", prefix).override("action", "deny")
			}
			a.take(1)
		},
	}.run(t)
}

func TestALateEventStillBeginsThePaidPeriod(t *testing.T) {
	// New York's clocks go forward on March 8, and back on November 1.
	zone, err := time.LoadLocation("America/New_York")
	testutil.Must(t, err)
	for _, billingDay := range []time.Time{
		time.Date(2026, time.March, 7, 0, 0, 0, 0, zone), time.Date(2026, time.October, 31, 0, 0, 0, 0, zone),
	} {
		tooLate := billingDay.AddDate(0, 0, 4)
		for at, want := range map[time.Time]int64{
			billingDay.AddDate(0, 0, 1): 1000, tooLate.Add(-time.Second): 1000, tooLate: 0,
		} {
			cases{at.Format("Jan 2 15:04"): func(a account) {
				a.advance(billingDay.Add(-time.Hour).Sub(a.now))
				plans := object{"starter": raisedTo(1000), "pro": raisedTo(5000)}
				a.putPolicy(limits(bill(100, "per", "month")), "plans", plans, "time_zone", zone.String())
				a.override("plan", "pro", "starts_on", 20)
				a.take(4000)
				a.advance(at.Sub(a.now))
				a.override("plan", "starter", "starts_on", billingDay.Day())
				a.wantLeft(want)
			}}.run(t)
		}
	}
}

func TestADowngradeThatIsWrittenAgainAfterTheRenewalStays(t *testing.T) {
	downgrade := []any{"plan", "pro", "starts_on", 17, "until", "2026-02-17T15:00:00Z", "then", object{"plan": "free"}}
	subscribe := func(a account) {
		a.withPlans()
		a.goTo(time.January, 20)
		a.override("plan", "pro", "starts_on", 17)
	}
	cases{
		"and changes nothing": func(a account) {
			subscribe(a)
			a.override(downgrade...)
			a.goTo(time.February, 17)
			before := a.revision()
			a.override(downgrade...)
			testutil.Equal(a.t, "the revision", a.revision(), before)
			a.wantLeft(1000)
		},
		"also in a batch, and if it is new": func(a account) {
			subscribe(a)
			a.goTo(time.February, 17)
			call[any](a.store, "PATCH "+a.overrides(), object{"put": []object{with(object{"key": a.Key}, downgrade...)}})
			a.take(1000)
			a.wantWaitUntil(1, time.March, 17)
		},
		"but a replay after its end is rejected": func(a account) {
			subscribe(a)
			a.goTo(time.February, 18)
			_, problem := try[any](a.store, "PUT "+a.overrides(), with(object{"key": a.Key}, downgrade...))
			testutil.Contains(a.t, "the problem", asJSON(problem), "has passed")
			a.wantLeft(5000)
		},
		"and a plan without a successor lasts until its end": func(a account) {
			subscribe(a)
			a.goTo(time.February, 17)
			a.override("plan", "max", "until", "2026-02-17T15:00:00Z")
			a.wantLeft(9000)
		},
	}.run(t)
}

func TestFormat11KeepsItsRulesUntilTheClusterIsFinalized(t *testing.T) {
	s := newStore(t, formats.RepeatedPlans.Since()-1)
	tried, late, suspended := s.account("p", "tried"), s.account("p", "late"), s.account("p", "{acme}ann")
	tried.withEmptyPlan()
	s.goTo(time.January, 10)

	tried.override("plan", "basic")
	tried.override("plan", "pro", "ttl", "7d")
	tried.override("plan", "basic")
	tried.wantLeft(100)

	late.take(100)
	late.override("plan", "basic", "starts_on", 9)
	late.wantLeft(0)

	suspended.override("plan", "pro")
	s.account("p", "{acme}*").override("action", "deny")
	suspended.take(1)

	s.change(catalogfsm.Command{SetFormat: &catalogfsm.SetFormat{Format: header.Newest, Secret: make([]byte, 16)}})
	suspended.deny(1)
}
