//go:build check

package sdk

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// Events come twice, late and concurrently, and each must leave the customer with the current subscription. Both
// handlers get the same histories, in which two laws hold:
//
//   - Repeating sync for an unchanged subscription changes nothing, except to schedule a change that has come near
//     enough. So support's boosts, trials and bans survive it.
//   - A month that begins on a billing day has its whole allowance, whatever came before it. These keys have no debt.
func TestRepeatingTheBillingSyncChangesNothingAndEachMonthStartsFull(t *testing.T) {
	seed := testutil.Seed(t)
	for batch := range testutil.SoakRounds(1, 10) { // each has a new store, because a history takes years
		forEachHandler(t, func(t *testing.T, r *syncRig) {
			for i := range uint64(10) {
				round := 10*batch + i
				random := rand.New(rand.NewPCG(seed, round))
				h := &billingHistory{subscriber: r.signUp(t, fmt.Sprint("c", round)), Rand: random}
				h.run()
			}
		})
	}
}

// billingHistory is the life of one customer.
type billingHistory struct {
	*subscriber
	*rand.Rand

	subscription                // the one that counts
	older, newer []subscription // which have ended or never started

	synced      subscription // as of the last sync
	isScheduled bool         // its next change was near enough then
	isUnused    bool         // the customer has used nothing since a month began
	story       []string
}

func (h *billingHistory) run() {
	defer func() {
		if h.t.Failed() {
			h.t.Fatalf("the history of %s:\n%s", h.tag, strings.Join(h.story, "\n"))
		}
	}()
	steps := []func(){
		h.changeSubscription, h.changeSubscription, h.passTime, h.passTime, h.passTime, h.getSupport, h.getSupport,
		h.useQuota, h.useQuota, h.checkOutAgain,
		h.deliverEvent, h.deliverEvent, h.deliverEvent, h.deliverEvent, h.deliverEvent,
	}
	for i := 0; i < 100 && !h.t.Failed(); i++ {
		if i%40 == 10 {
			h.overlapEvents()
		}
		oneOf(h, steps...)()
		h.checkFullMonth()
	}
}

func oneOf[T any](h *billingHistory, choices ...T) T { return choices[h.IntN(len(choices))] }

func (h *billingHistory) note(format string, args ...any) {
	h.story = append(h.story, h.store.Now().Format("2006-01-02 15:04:05 ")+fmt.Sprintf(format, args...))
}

func (h *billingHistory) publish() {
	h.note("the subscription is %s on %s until %s, then %q at %s by %s", h.status, h.plan,
		h.periodEnd.Format(time.DateTime), h.next.plan, h.next.at.Format(time.DateTime), h.next.via)
	all := slices.Concat(h.older, []subscription{h.subscription}, h.newer)
	h.stripe.publish(stripeAccount{h.stripeID, all, h.IntN(4) == 0})
}

const (
	aDay    = 24 * time.Hour
	horizon = 365 * aDay // how far ahead the handlers schedule a change
)

func (h *billingHistory) changeSubscription() {
	other := map[string]string{"starter": "pro", "pro": "starter"}[h.plan]
	switch choice := h.IntN(7); {
	case h.isUnpaid():
		h.status = oneOf(h, "active", "active", "canceled")
	case !h.isLive():
		h.subscribe()
	case choice < 2:
		h.plan, h.next = other, planChange{}
	case choice < 6:
		later := oneOf(h, h.periodEnd, h.monthsAfterPeriod(3), h.periodEnd.Add(9*aDay))
		h.next = oneOf(h, planChange{other, later, viaSchedule}, planChange{other, later, viaSchedule},
			planChange{"free", later, viaSchedule}, planChange{"free", later, viaDate},
			planChange{"free", h.periodEnd, viaFlag}, planChange{})
	default:
		h.status, h.next = oneOf(h, "canceled", "canceled", "paused"), planChange{}
	}
	h.publish()
}

func (h *billingHistory) subscribe() {
	if h.status != "" {
		h.older, h.newer = slices.Concat(h.older, []subscription{h.subscription}, h.newer), nil
	}
	trial, months := oneOf(h, 0, 14*aDay), oneOf(h, 1, 1, 1, 1, 24)
	h.subscription = newSubscription(oneOf(h, "starter", "pro"), h.store.Now(), trial, months)
	h.addOn = oneOf(h, "", "", "support")
}

// checkOutAgain adds a newer subscription, which must not count.
func (h *billingHistory) checkOutAgain() {
	if h.status == "" {
		return
	}
	s := newSubscription(oneOf(h, "starter", "pro"), h.store.Now(), 0, 1)
	s.status = oneOf(h, "canceled", "incomplete", "incomplete_expired")
	h.note("a second subscription is %s", s.status)
	h.newer = append(h.newer, s)
	h.publish()
}

// passTime often stops between the renewal at midnight and the end of the paid period, or soon after both.
func (h *billingHistory) passTime() {
	upTo := func(d time.Duration) time.Duration {
		return time.Duration(h.Int64N(int64(d/time.Second)+1)) * time.Second
	}
	now, end := h.store.Now(), oneOf(h, h.periodEnd, h.periodEnd, h.next.at)
	if end.Sub(now) > horizon { // stop shortly before or after it is near enough
		end = end.Add(-horizon)
	}
	midnight := end.Truncate(aDay)
	to := oneOf(h, now.Add(upTo(2*aDay)), now.Add(upTo(9*aDay)), midnight.Add(upTo(end.Sub(midnight))),
		end.Add(upTo(time.Hour)))
	day := int(max(1, h.explain(syncPolicies[0]).BillingDay))
	h.store.Advance(max(time.Second, to.Sub(now)))
	h.note("time has passed")
	for months := range 2 {
		start := billingDayIn(now, months, day)
		h.isUnused = h.isUnused || start.After(now) && !start.After(h.store.Now())
	}
	if h.isScheduled && h.synced == h.subscription { // the change needs no event
		h.checkPlans(h.states())
	}
	if isServiceLate := h.IntN(3) == 0; isServiceLate {
		return
	}
	for h.step(h.store.Now(), h.IntN(3) > 0) {
		h.publish()
	}
}

func (h *billingHistory) getSupport() {
	policy := oneOf(h, syncPolicies...)
	raised := []api.Limit{{Name: h.explain(policy).Limits[0].Name, Rate: 200_000 + h.Int64N(1000)}}
	ttl := api.Duration(time.Duration(1+h.IntN(20)) * aDay)
	o := oneOf(h, api.Override{Limits: raised, TTL: ttl}, api.Override{Limits: raised},
		api.Override{Plan: "pro", TTL: ttl}, api.Override{Action: api.ActionBan, TTL: ttl / 4})
	o.Key = "{" + h.tag + "}*"
	h.note("support gives %s%s%v for %s in %s", o.Action, o.Plan, o.Limits, o.TTL, policy)
	meetsDeny := h.synced.isUnpaid() && policy == syncPolicies[0] && o.Action == ""
	if isBoost := o.Limits != nil && o.TTL != 0; meetsDeny && !isBoost && !h.hasPaidTerms() {
		meetsDeny, h.synced = false, subscription{} // the write lifts the deny until the next sync
	}
	_, err := h.client.PutOverride(h.t.Context(), policy, o)
	if meetsDeny {
		testutil.Contains(h.t, "support's write during a suspension", fmt.Sprint(err), "deny")
	} else if err != nil {
		h.t.Error(err)
	}
}

// hasPaidTerms is false even for a subscriber if no sync has run since the sign-up, and support has given no contract.
func (h *billingHistory) hasPaidTerms() bool {
	s := h.states()[0]
	return s.plans[0] != "free" || s.hasContract()
}

func (h *billingHistory) useQuota() {
	if left := h.explain(syncPolicies[0]).Limits[0].Remaining; left > 0 {
		h.note("the customer uses %d tokens", left)
		h.isUnused = false
		r, err := h.client.Reserve(h.t.Context(), syncPolicies[0], "{"+h.tag+"}", left)
		testutil.Must(h.t, err)
		if r.Allowed {
			_, err = r.Commit(h.t.Context(), left)
			testutil.Must(h.t, err)
		}
	}
}

// noteSync notes that a sync has seen the current subscription, and reports whether it had nothing to do.
func (h *billingHistory) noteSync() (isRepeat bool) {
	isNear := h.isLive() && h.next.plan != "" && h.next.at.Sub(h.store.Now()) < horizon
	isRepeat = h.synced == h.subscription && h.isScheduled == isNear
	h.synced, h.isScheduled = h.subscription, isNear
	return isRepeat
}

func (h *billingHistory) deliverEvent() {
	h.note("sync")
	before := h.states()
	h.mustEnd(h.startSync(0))
	if h.noteSync() {
		h.wantRevisions(before)
	}
	after := h.states()
	for i, policy := range syncPolicies {
		if after[i].plans[0] == before[i].plans[0] && !slices.Equal(after[i].extras, before[i].extras) {
			h.t.Errorf("on the same plan, %s had %v and now has %v", policy, before[i].extras, after[i].extras)
		}
		testutil.Equal(h.t, "the ban in "+policy, after[i].Ban != nil, before[i].Ban != nil)
	}
	h.checkPlans(after)
	h.noteNewPeriod(before[0], after[0])
}

// overlapEvents changes the subscription while a sync has fetched the old one, and starts another.
func (h *billingHistory) overlapEvents() {
	h.note("a sync stalls")
	fetched, release := h.stripe.delayNext()
	defer release()
	first := h.startSync(0)
	select {
	case <-fetched:
	case outcome := <-first:
		h.t.Fatalf("sync hasn't fetched the subscription: %s", outcome)
	}
	h.changeSubscription()
	denied := h.deniedPermits.Load()
	second := h.startSync(1)
	testutil.Eventually(h.t, "the second sync waits or ends", func() bool {
		return len(second) > 0 || h.deniedPermits.Load() > denied
	})
	release()
	h.mustEnd(first)
	h.mustEnd(second)
	h.noteSync()
	h.checkPlans(h.states())
}

func (h *billingHistory) checkPlans(states []customerState) {
	quota := states[0]
	testutil.Equal(h.t, "the customer is suspended", quota.isSuspended(), h.isUnpaid() || quota.Ban != nil)
	if h.isUnpaid() {
		return
	}
	for i, s := range states {
		end := h.next.at
		if midnight := end.Truncate(aDay); i == 0 && midnight.Equal(billingDayIn(end, 0, h.anchor.Day())) {
			end = midnight // the quota renews then
		}
		want := h.plan
		switch {
		case !h.isLive():
			want = "free"
		case h.isScheduled && end.After(h.store.Now()):
			want = fmt.Sprintf("%s, then %s at %s", h.plan, h.next.plan, end.Format(time.RFC3339))
		case h.isScheduled:
			want = h.next.plan
		}
		testutil.Equal(h.t, "the plan in "+syncPolicies[i], s.schedule(), want)
	}
	if quota.plans[0] != "free" {
		testutil.Equal(h.t, "the billing day", quota.BillingDay, int64(h.anchor.Day()))
	}
}

// noteNewPeriod expects a new subscription to start a month, even beneath a trial or if its event is three days late.
func (h *billingHistory) noteNewPeriod(before, after customerState) {
	oldDay := max(1, before.BillingDay)
	movesDay := after.BillingDay != 0 && min(28, oldDay) != min(28, after.BillingDay) // later days may share a window
	late := h.store.Now().Sub(h.anchor.Truncate(aDay))
	h.isUnused = h.isUnused || h.status == "active" && movesDay && late < 4*aDay
}

func (h *billingHistory) checkFullMonth() {
	if quota := (customerState{Explanation: h.explain(syncPolicies[0])}); h.isUnused && !quota.isSuspended() {
		testutil.Equal(h.t, "what is left of an unused month", quota.Limits[0].Remaining, quota.Limits[0].Limit)
	}
}
