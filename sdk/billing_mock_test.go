//go:build check

package sdk

import (
	"encoding/json"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
)

// subscription follows the rules of Stripe's. The price of the plan pro has the ID price_pro.
type subscription struct {
	status  string
	plan    string
	addOn   string // another item, which comes first
	months  int    // of a period
	created time.Time
	anchor  time.Time // the start of the first paid period

	periodEnd time.Time
	next      planChange
}

// planChange is a scheduled change. The plan free stands for a cancellation, and the zero value for no change.
type planChange struct {
	plan string
	at   time.Time
	via  string // the field that states it
}

const (
	viaFlag     = "cancel_at_period_end"
	viaDate     = "cancel_at"
	viaSchedule = "schedule"
)

func newSubscription(plan string, now time.Time, trial time.Duration, months int) subscription {
	s := subscription{status: "trialing", plan: plan, months: months, created: now, anchor: now.Add(trial)}
	s.periodEnd = s.anchor
	if trial == 0 {
		s.renew(true)
	}
	return s
}

func (s *subscription) isLive() bool { return s.status == "active" || s.status == "trialing" }

func (s *subscription) isUnpaid() bool { return s.status == "past_due" || s.status == "unpaid" }

// billingDayIn returns the midnight of a billing day, some months after the month of t. A short month has its last day.
func billingDayIn(t time.Time, months, day int) time.Time {
	first := time.Date(t.Year(), t.Month()+time.Month(months), 1, 0, 0, 0, 0, time.UTC)
	return first.AddDate(0, 0, min(day, first.AddDate(0, 1, -1).Day())-1)
}

// monthsAfterPeriod returns a time that follows the end of the period, at the anchor's day and time of day.
func (s *subscription) monthsAfterPeriod(months int) time.Time {
	return billingDayIn(s.periodEnd, months, s.anchor.Day()).Add(s.anchor.Sub(s.anchor.Truncate(aDay)))
}

// step makes the first change or renewal that is due by now, and reports whether there was one.
func (s *subscription) step(now time.Time, isPaid bool) bool {
	changes := s.next.plan != "" && !s.next.at.After(now) && !s.next.at.After(s.periodEnd)
	switch {
	case !s.isLive() && !s.isUnpaid():
		return false
	case changes && s.next.plan == "free":
		s.status, s.next = "canceled", planChange{}
	case changes:
		s.plan, s.next = s.next.plan, planChange{}
	case !s.periodEnd.After(now):
		s.renew(isPaid)
	default:
		return false
	}
	return true
}

func (s *subscription) renew(isPaid bool) {
	switch {
	case isPaid:
		s.status = "active"
	case s.isUnpaid():
		s.status = "unpaid"
	default:
		s.status = "past_due"
	}
	s.periodEnd = s.monthsAfterPeriod(s.months)
}

type object = map[string]any

func stripeList(url string, data []object, hasMore bool) object {
	return object{"object": "list", "url": url, "data": append([]object{}, data...), "has_more": hasMore}
}

func (s *subscription) prices(plan string) (ids []string) {
	for name := range strings.FieldsSeq(s.addOn + " " + plan) {
		ids = append(ids, "price_"+name)
	}
	return ids
}

// toStripe returns the subscription in the shape of Stripe's API.
func (s *subscription) toStripe(id string, expandsSchedule bool) object {
	var items []object
	for _, price := range s.prices(s.plan) {
		items = append(items, object{
			"id": "si_" + price, "object": "subscription_item", "subscription": id,
			"price": object{"id": price, "object": "price"}, "current_period_end": s.periodEnd.Unix(),
		})
	}
	o := object{
		"id": id, "object": "subscription", "status": s.status, "created": s.created.Unix(),
		"billing_cycle_anchor": s.anchor.Unix(), "items": stripeList("/v1/subscription_items", items, false),
		"cancel_at_period_end": s.next.via == viaFlag, "cancel_at": nil, "schedule": nil,
	}
	switch {
	case s.next.via == viaDate:
		o["cancel_at"] = s.next.at.Unix()
	case s.next.via == viaSchedule && expandsSchedule:
		o["schedule"] = s.schedule(id)
	case s.next.via == viaSchedule:
		o["schedule"] = "sched_" + id
	}
	return o
}

// schedule has a past phase with a retired price, the current one, one that keeps the plan, and then the change.
func (s *subscription) schedule(id string) object {
	if s.next.via != viaSchedule { // the caller has listed the subscription before a change
		return object{
			"id": "sched_" + id, "object": "subscription_schedule", "status": "released", "subscription": nil,
			"end_behavior": "release", "phases": []object{}, "current_phase": nil,
		}
	}
	phase := func(plan string, start, end time.Time) object {
		var items []object
		for _, price := range s.prices(plan) {
			items = append(items, object{"price": price})
		}
		return object{"start_date": start.Unix(), "end_date": end.Unix(), "items": items}
	}
	start, end := s.created.Add(-time.Hour), s.next.at.Add(-time.Minute)
	phases := []object{
		phase("retired", start.Add(-aDay), start), phase(s.plan, start, end), phase(s.plan, end, s.next.at),
	}
	endBehavior := "cancel"
	if s.next.plan != "free" {
		endBehavior = "release"
		phases = append(phases, phase(s.next.plan, s.next.at, s.next.at.AddDate(0, 1, 0)))
	}
	return object{
		"id": "sched_" + id, "object": "subscription_schedule", "status": "active", "subscription": id,
		"end_behavior": endBehavior, "phases": phases,
		"current_phase": object{"start_date": start.Unix(), "end_date": end.Unix()},
	}
}

// stripeMock serves the subscriptions of one customer at a time, in the shapes of Stripe's API.
type stripeMock struct {
	mu sync.Mutex
	stripeAccount
	delay func() // if not nil, the next response waits for it
}

type stripeAccount struct {
	customer      string
	subscriptions []subscription // oldest first
	ignoresExpand bool
}

func (m *stripeMock) publish(a stripeAccount) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.stripeAccount = a
}

// delayNext holds back the next response, with the state at the time of its request, until release is called.
func (m *stripeMock) delayNext() (fetched <-chan struct{}, release func()) {
	read, released := make(chan struct{}), make(chan struct{})
	m.mu.Lock()
	defer m.mu.Unlock()
	m.delay = func() {
		close(read)
		<-released
	}
	return read, sync.OnceFunc(func() { close(released) })
}

func (m *stripeMock) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	m.mu.Lock()
	account, delay := m.stripeAccount, m.delay
	m.delay = nil
	m.mu.Unlock()
	if delay != nil {
		delay()
	}
	w.Header().Set("Content-Type", "application/json")
	response := account.respond(r)
	if response == nil {
		w.WriteHeader(http.StatusNotFound)
		response = object{"error": object{"type": "invalid_request_error", "message": "no such " + r.URL.String()}}
	}
	json.NewEncoder(w).Encode(response)
}

// respond returns nil if the request is for something that doesn't exist.
func (a stripeAccount) respond(r *http.Request) object {
	const pageSize = 10 // Stripe's default
	query := r.URL.Query()
	var list []object
	for i, s := range slices.Backward(a.subscriptions) {
		id := fmt.Sprint("sub_", i)
		switch {
		case r.URL.Path == "/v1/subscription_schedules/sched_"+id:
			return s.schedule(id)
		case id == query.Get("starting_after"):
			list = nil
		case s.status != "canceled" || query.Get("status") == "all":
			list = append(list, s.toStripe(id, query.Get("expand[0]") == "data.schedule" && !a.ignoresExpand))
		}
	}
	if r.URL.Path != "/v1/subscriptions" || query.Has("customer") && query.Get("customer") != a.customer {
		return nil
	}
	return stripeList(r.URL.Path, list[:min(pageSize, len(list))], len(list) > pageSize)
}
