//go:build check

package sdk

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// In each case, a customer has had the plan pro since January 1 at 15:00, and a contract. It is January 10.
func TestTheBillingSyncReadsEachKindOfSubscription(t *testing.T) {
	at := func(year int, month time.Month, day int) time.Time {
		return time.Date(year, month, day, 15, 0, 0, 0, time.UTC)
	}
	now := at(2026, time.January, 10)
	pro := newSubscription("pro", at(2026, time.January, 1), 0, 1)
	is := func(status, plan string) subscription {
		s := pro
		s.status, s.plan = status, plan
		return s
	}
	newer := func(status, plan string) subscription {
		s := newSubscription(plan, at(2026, time.January, 5), 0, 1)
		s.status = status
		return s
	}
	changes := func(plan, next string, at time.Time, via string) subscription {
		s := is("active", plan)
		s.next = planChange{next, at, via}
		return s
	}
	withItem := func(s subscription, price string) subscription {
		s.addOn = price
		return s
	}
	const (
		unchanged = "pro from day 1, with its contract"
		cancels   = "pro, then free at 2026-02-01T00:00:00Z from day 1, with its contract"
		free      = "free from day 1"
		suspended = unchanged + ", suspended"
		unclear   = "nothing was changed"
	)
	type list = []subscription
	abandoned := slices.Repeat(list{newer("incomplete_expired", "starter")}, 25)
	renewal, june := pro.periodEnd, at(2026, time.June, 1)
	cases := []struct {
		name          string
		subscriptions list
		want          string
	}{
		{"none", nil, unchanged},
		{"only a failed checkout", list{newer("incomplete", "starter")}, unchanged},
		{"a newer canceled one", list{pro, newer("canceled", "starter")}, unchanged},
		{"a newer incomplete one", list{pro, newer("incomplete", "starter")}, unchanged},
		{"several pages of expired ones", append(list{pro}, abandoned...), unchanged},
		{"a failed checkout after a cancellation", list{is("canceled", "pro"), newer("incomplete", "pro")}, free},
		{"a new one beside an unpaid one", list{is("unpaid", "pro"), newer("active", "starter")}, "starter from day 5"},
		{"the same plan twice", list{pro, newer("active", "pro")}, unchanged},
		{
			"the same plan twice, and the older one ends",
			list{changes("pro", "free", renewal, viaFlag), newer("active", "pro")}, "pro from day 5, with its contract",
		},
		{"two plans", list{pro, newer("active", "starter")}, unclear},
		{
			"a new plan while the old one runs out",
			list{changes("pro", "free", renewal, viaFlag), newer("active", "starter")}, "starter from day 5",
		},
		{"paused", list{is("paused", "pro")}, free},
		{"an unknown status", list{is("frozen", "pro")}, unclear},

		{"an add-on item", list{withItem(pro, "support")}, unchanged},
		{"an add-on subscription", list{pro, newer("active", "support")}, unchanged},
		{"an add-on beside an unpaid plan", list{is("past_due", "pro"), newer("active", "support")}, suspended},
		{"an add-on after a cancellation", list{is("canceled", "pro"), newer("active", "support")}, free},
		{"an add-on beside an unknown price", list{withItem(is("active", "retired"), "support")}, unclear},
		{"an unknown price beside a plan", list{withItem(pro, "retired")}, unchanged},
		{"an unknown price after a cancellation", list{is("canceled", "pro"), newer("active", "retired")}, unclear},
		{"two plan items", list{withItem(pro, "starter")}, unclear},
		{"an unknown price", list{is("active", "retired")}, unclear},
		{"an unknown price, past due", list{is("past_due", "retired")}, suspended},
		{"an unknown price, canceled", list{is("canceled", "retired")}, free},
		{"an unknown price, due to be canceled", list{changes("retired", "free", now, viaDate)}, free},
		{"an unknown price in the next phase", list{changes("starter", "retired", june, viaSchedule)}, unclear},

		{"cancel_at_period_end", list{changes("pro", "free", renewal, viaFlag)}, cancels},
		{"cancel_at", list{changes("pro", "free", renewal, viaDate)}, cancels},
		{"a schedule that cancels", list{changes("pro", "free", renewal, viaSchedule)}, cancels},
		{
			"a phase in five months", list{changes("pro", "starter", june, viaSchedule)},
			"pro, then starter at 2026-06-01T00:00:00Z from day 1, with its contract",
		},
		{"a phase that is due", list{changes("pro", "starter", now, viaSchedule)}, "starter from day 1"},
		{
			"a new plan that ends in two years", list{changes("starter", "free", at(2028, time.January, 1), viaDate)},
			"starter from day 1",
		},
	}
	forEachHandler(t, func(t *testing.T, r *syncRig) {
		r.store.Advance(now.Sub(r.store.Now()))
		for i, c := range slices.Concat(cases, cases) {
			ignoresExpand := i >= len(cases)
			t.Run(fmt.Sprint(c.name, ", expanded ", !ignoresExpand), func(t *testing.T) {
				s := r.signUpWithContract(t, fmt.Sprint("c", i), pro)
				before := s.states()
				r.stripe.publish(stripeAccount{s.stripeID, c.subscriptions, ignoresExpand})
				if c.want == unclear {
					testutil.Contains(t, "the outcome of sync", <-s.startSync(0), unclear)
					s.wantRevisions(before)
					return
				}
				s.mustEnd(s.startSync(0))
				after := s.states()
				testutil.Equal(t, "the customer", after[0].summary(), c.want)
				testutil.Equal(t, "the plan of its keys", after[1].plans[0], after[0].plans[0])
				s.mustEnd(s.startSync(0))
				s.wantRevisions(after)
			})
		}
		t.Run("an error from Stripe", func(t *testing.T) {
			s := r.signUpWithContract(t, "deleted", pro)
			before := s.states()
			r.stripe.publish(stripeAccount{customer: "cus_other"})
			testutil.Contains(t, "the outcome of sync", <-s.startSync(0), "no such")
			s.wantRevisions(before)
		})
		t.Run("no customer ID, for which Stripe lists all subscriptions", func(t *testing.T) {
			s := r.signUp(t, "nobody")
			before := s.states()
			s.stripeID = ""
			r.stripe.publish(stripeAccount{customer: "cus_other", subscriptions: list{pro}})
			testutil.Contains(t, "the outcome of sync", <-s.startSync(0), unclear)
			s.wantRevisions(before)
		})
	})
}

func (r *syncRig) signUpWithContract(t *testing.T, tag string, first subscription) *subscriber {
	s := r.signUp(t, tag)
	r.stripe.publish(stripeAccount{customer: s.stripeID, subscriptions: []subscription{first}})
	s.mustEnd(s.startSync(0))
	contract := api.Override{Key: "{" + tag + "}*", Limits: []api.Limit{{Name: "month", Rate: 80_000}}}
	_, err := r.client.PutOverride(t.Context(), syncPolicies[0], contract)
	testutil.Must(t, err)
	return s
}

func (c *subscriber) wantRevisions(before []customerState) {
	c.t.Helper()
	for i, s := range c.states() {
		testutil.Equal(c.t, "the revision of "+syncPolicies[i], s.revision, before[i].revision)
	}
}

func (s customerState) summary() string {
	text := fmt.Sprint(s.schedule(), " from day ", s.BillingDay)
	if s.hasContract() {
		text += ", with its contract"
	}
	if s.isSuspended() {
		text += ", suspended"
	}
	return text
}

func (s customerState) hasContract() bool {
	return slices.ContainsFunc(s.extras, func(extra string) bool { return strings.HasPrefix(extra, api.KindContract) })
}
