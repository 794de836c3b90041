//go:build check

package sdk

import (
	"encoding/json"
	"net/http"
	"sync"
	"time"
)

// subscription follows the rules of Stripe's, with the fields that the guide's sync reads.
type subscription struct {
	Status     string    `json:"status"`
	Plan       string    `json:"plan"`
	BillingDay int       `json:"billingDay"`
	PeriodEnd  time.Time `json:"periodEnd"`
	NextPlan   string    `json:"nextPlan,omitempty"`

	anchor time.Time // the start of the first paid period
}

func newSubscription(plan string, now time.Time, trial time.Duration) subscription {
	s := subscription{Status: "trialing", Plan: plan, anchor: now.Add(trial)}
	s.BillingDay, s.PeriodEnd = s.anchor.Day(), s.anchor
	if trial == 0 {
		s.renew(true)
	}
	return s
}

func (s *subscription) isLive() bool { return s.Status == "active" || s.Status == "trialing" }

func (s *subscription) isUnpaid() bool { return s.Status == "past_due" || s.Status == "unpaid" }

// renew begins the next period, which ends at the anchor's time of day, and in a short month on the last day.
func (s *subscription) renew(isPaid bool) {
	switch {
	case s.NextPlan == "free":
		s.Status, s.NextPlan = "canceled", ""
		return
	case s.NextPlan != "":
		s.Plan, s.NextPlan = s.NextPlan, ""
	}
	switch {
	case isPaid:
		s.Status = "active"
	case s.isUnpaid():
		s.Status = "unpaid"
	default:
		s.Status = "past_due"
	}
	year, month, _ := s.PeriodEnd.Date()
	lastDay := time.Date(year, month+2, 0, 0, 0, 0, 0, time.UTC).Day()
	hour, minute, second := s.anchor.Clock()
	s.PeriodEnd = time.Date(year, month+1, min(s.BillingDay, lastDay), hour, minute, second, 0, time.UTC)
}

// billingService is a mock that serves one subscription, or null if it has no status.
type billingService struct {
	mu      sync.Mutex
	current subscription
	delay   func() // if not nil, the next response waits for it
}

func (b *billingService) publish(s subscription) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.current = s
}

// delayNext holds back the next response, with the state at the time of its request, until release is called.
func (b *billingService) delayNext() (fetched <-chan struct{}, release func()) {
	read, released := make(chan struct{}), make(chan struct{})
	b.mu.Lock()
	defer b.mu.Unlock()
	b.delay = func() {
		close(read)
		<-released
	}
	return read, sync.OnceFunc(func() { close(released) })
}

func (b *billingService) ServeHTTP(w http.ResponseWriter, _ *http.Request) {
	b.mu.Lock()
	s, delay := new(b.current), b.delay
	b.delay = nil
	b.mu.Unlock()
	if delay != nil {
		delay()
	}
	if s.Status == "" {
		s = nil
	}
	json.NewEncoder(w).Encode(s)
}
