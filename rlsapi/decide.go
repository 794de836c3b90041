package rlsapi

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/rlsapi/rules"
)

// maxHits is above any limit, and far below what a counter can hold.
const maxHits = 1 << 33

// descriptor is what is known about one descriptor of a request.
type descriptor struct {
	rules.Match
	hits      int64
	unlimited bool
	tightest  *check // nil if no limit applies
}

// isOver reports whether the descriptor's code is OVER_LIMIT.
func (d *descriptor) isOver() bool { return d.tightest != nil && !d.tightest.Allowed && !d.ShadowMode }

// check is one limit of a descriptor.
type check struct {
	of         *descriptor
	limit      *rules.Limit // nil for a policy
	api.Answer              // Remaining is negative if a counter is over its limit
	charged    bool
}

func (s *service) decide(ctx context.Context, req *rls.RateLimitRequest) (*rls.RateLimitResponse, error) {
	descriptors, err := s.match(req)
	checks, calls := s.plan(descriptors)
	if len(calls) > api.MaxBatch {
		err = fmt.Errorf("the request matches %d limits; the maximum is %d", len(calls), api.MaxBatch)
	}
	if err != nil {
		s.stats.Add(callStats, "service_error", 1)
		return nil, err
	}
	began := time.Now()
	if len(calls) > 0 {
		for i, a := range s.store.Decide(ctx, calls) {
			if err := checks[i].compare(a); err != nil {
				s.stats.Add(callStats, "redis_error", 1) // the name that alerts know
				s.rarely.Do(func() { s.Log.Error("the store could not decide a request", "error", err) })
				return nil, err
			}
		}
	}
	over := s.isOver(descriptors)
	for i := range descriptors {
		s.count(&descriptors[i])
	}
	if over && s.freeDenials {
		s.refund(ctx, began, checks, calls)
	}
	if over && s.shadowMode {
		s.stats.Add(serviceStats, "global_shadow_mode", 1)
		over = false
	}
	return s.respond(req, descriptors, over)
}

func (s *service) match(req *rls.RateLimitRequest) (descriptors []descriptor, err error) {
	config := s.config.Load()
	switch {
	case req.Domain == "":
		return nil, errors.New("rate limit domain must not be empty")
	case len(req.Descriptors) == 0:
		return nil, errors.New("rate limit descriptor list must not be empty")
	case config == nil:
		return nil, errors.New("no rate limit configuration loaded")
	}
	descriptors = make([]descriptor, len(req.Descriptors))
	root := (*config)[req.Domain]
	if root == nil {
		s.stats.Add(s.stats.Admit(limitStats+req.Domain, limitStats+"other"), "domain_not_found", int64(len(descriptors)))
		return descriptors, nil
	}
	for i, sent := range req.Descriptors {
		d := &descriptors[i]
		if d.Match, err = root.Match(sent); err != nil {
			return nil, err
		}
		switch {
		case sent.IsNegativeHits: // not supported, but it must not be charged
		case sent.HitsAddend != nil:
			d.hits = int64(min(sent.HitsAddend.Value, maxHits))
		default:
			d.hits = int64(max(1, req.HitsAddend))
		}
	}
	return descriptors, nil
}

// plan returns the limits that apply, and a call for each.
func (s *service) plan(descriptors []descriptor) (checks []check, calls []api.Call) {
	add := func(d *descriptor, l *rules.Limit, policy, key string) {
		op := api.Op{Kind: api.Peek, Key: api.FitKey(key)}
		if d.hits > 0 {
			op.Kind, op.Cost, op.Overdraw = api.Take, d.hits, !s.freeDenials
		}
		checks, calls = append(checks, check{of: d, limit: l}), append(calls, api.Call{Policy: policy, Op: op})
	}
	replaced := replacedNames(descriptors)
	for i := range descriptors {
		d := &descriptors[i]
		if d.Rule == nil {
			continue
		}
		if d.Policy != "" {
			add(d, nil, d.Policy, d.Bucket)
		}
		for _, l := range d.Limits {
			if l.Unlimited {
				d.unlimited = true
			} else if !slices.Contains(replaced, l.Name) {
				add(d, l, l.Policy, d.Bucket+l.Suffix)
			}
		}
	}
	return checks, calls
}

func replacedNames(descriptors []descriptor) (names []string) {
	for _, d := range descriptors {
		if d.Rule == nil {
			continue
		}
		for _, l := range d.Limits {
			for _, other := range l.Replaces {
				if !slices.Contains(names, other.Name) {
					names = append(names, other.Name)
				}
			}
		}
	}
	return names
}

// compare records the store's answer.
func (c *check) compare(a api.Answer) error {
	if a.Err != nil && api.AsProblem(a.Err).Code != api.CostExceedsBurst { // that is just a denial
		return a.Err
	}
	c.Answer, c.charged = a, a.Allowed && !a.Shadowed && c.of.hits > 0
	if c.limit != nil && c.limit.IsCounter() {
		c.Limit = int64(c.limit.Requests)
		c.Remaining = c.Limit - (a.Limit - a.Remaining)
		c.Allowed = c.Remaining >= 0
		if c.ResetAfter == 0 { // nothing has been counted
			c.ResetAfter = a.Window - time.Duration(time.Now().UnixNano())%a.Window
		}
	} else if !c.Allowed {
		c.ResetAfter = a.RetryAfter
	}
	if c.of.tightest == nil || c.tighter(c.of.tightest) {
		c.of.tightest = c
	}
	return nil
}

func (c *check) tighter(other *check) bool {
	switch {
	case c.Allowed != other.Allowed:
		return other.Allowed
	case c.Allowed:
		return c.Remaining < other.Remaining
	}
	return c.ResetAfter > other.ResetAfter
}

// isOver reports whether any ordinary descriptor is over its limit, or all quotas are.
func (s *service) isOver(descriptors []descriptor) bool {
	var quotaOver, quotaLeft bool
	for _, d := range descriptors {
		switch {
		case d.tightest == nil:
		case d.QuotaMode || s.quotaMode:
			quotaOver, quotaLeft = quotaOver || d.isOver(), quotaLeft || !d.isOver()
		case d.isOver():
			return true
		}
	}
	return quotaOver && !quotaLeft
}

// refundMargin is how long a refund may take. A window that ends sooner gets none, because the next
// window might receive it.
const refundMargin = 50 * time.Millisecond

// refund gives back the hits of a denied request. If that fails, they stay charged.
func (s *service) refund(ctx context.Context, began time.Time, checks []check, calls []api.Call) {
	var refunds []api.Call
	for i, call := range calls {
		if c := &checks[i]; c.charged && c.ResetAfter-time.Since(began) > refundMargin {
			call.Kind = api.Refund
			refunds = append(refunds, call)
			c.Remaining += call.Cost
		}
	}
	if len(refunds) > 0 {
		s.store.Decide(context.WithoutCancel(ctx), refunds)
	}
}
