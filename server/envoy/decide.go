package envoy

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	rls "github.com/envoyproxy/go-control-plane/envoy/service/ratelimit/v3"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/server/envoy/rules"
)

// maxHits is above any limit, and far below what a counter can hold.
const maxHits = 1 << 33

// decide matches a request against the rules, charges the limits that apply, and builds the response.
func (s *service) decide(ctx context.Context, req *rls.RateLimitRequest) (*rls.RateLimitResponse, error) {
	descriptors, err := s.match(req)
	if err != nil {
		s.stats.Add(callStats, "service_error", 1)
		return nil, err
	}
	checks := s.planChecks(descriptors)
	if len(checks) > api.MaxBatch {
		s.stats.Add(callStats, "service_error", 1)
		return nil, fmt.Errorf("the request matches %d limits; the maximum is %d", len(checks), api.MaxBatch)
	}
	sent := s.now()
	checks = s.repeatDenials(checks)
	if s.chargeOnlyIfAllowed {
		err = s.chargeIfAllowed(ctx, descriptors, checks)
	} else {
		err = s.charge(ctx, checks)
	}
	failure := err
	for i := range descriptors {
		failure = cmp.Or(failure, descriptors[i].failure)
	}
	if failure != nil {
		s.stats.Add(callStats, "redis_error", 1) // existing alerts use this name
		s.logThrottle.Do(func() { s.Log.Error("the cluster could not decide a request", "error", failure) })
	}
	overall := responseCode(s.isOverLimit(descriptors))
	if overall == rls.RateLimitResponse_OVER_LIMIT && s.shadowMode {
		s.stats.Add(serviceStats, "global_shadow_mode", 1)
		overall = rls.RateLimitResponse_OK
	}
	if err == nil {
		s.rememberDenials(checks, sent)
	} else if overall == rls.RateLimitResponse_OK { // a denial stands, whatever the undecided limits would say
		s.takeBackUsage(ctx, checks)
		return nil, err
	}
	for i := range descriptors {
		s.addRuleStats(&descriptors[i])
	}
	// After a timeout, Envoy may have served the request or not. Only for a report has this service let that time pass.
	isReport := func(c *check) bool { return c.descriptor.isReport() }
	outwaitedEnvoy := ctx.Err() != nil && slices.ContainsFunc(checks, isReport)
	if overall == rls.RateLimitResponse_OVER_LIMIT || outwaitedEnvoy {
		s.takeBackUsage(ctx, checks)
	}
	if failure != nil && overall == rls.RateLimitResponse_OK {
		// After a rule error, the other rules stay charged. Envoy serves such a request by default, so a refund would
		// lift their limits.
		return nil, failure
	}
	return s.respond(req, descriptors, overall)
}

// match finds the rule and the number of hits for each descriptor.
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
		group := s.stats.DynamicGroup(limitStats+req.Domain, limitStats+"other")
		s.stats.Add(group, "domain_not_found", int64(len(descriptors)))
		return descriptors, nil
	}
	for i, sent := range req.Descriptors {
		d := &descriptors[i]
		if d.Match, err = root.Match(sent); err != nil {
			return nil, err
		}
		if d.Rule != nil && d.Policy != "" {
			s.hashSecret(d, sent.Entries)
		}
		d.hits, d.refund = int64(max(1, req.HitsAddend)), sent.IsNegativeHits
		if sent.HitsAddend != nil {
			d.hits = int64(min(sent.HitsAddend.Value, maxHits))
			d.hasOwnAddend = true
		}
		d.quota = s.quotaMode || d.Rule != nil && d.QuotaMode
	}
	return descriptors, nil
}

// planChecks returns one check for each limit that applies.
func (s *service) planChecks(descriptors []descriptor) (checks []*check) {
	add := func(d *descriptor, l *rules.Limit, policy, key string) {
		checks = append(checks, &check{descriptor: d, limit: l, policy: policy, key: fitKey(key)})
	}
	replaced := replacedNames(descriptors)
	for i := range descriptors {
		d := &descriptors[i]
		if d.Rule == nil {
			continue
		}
		if d.Policy != "" && d.failure == nil {
			add(d, nil, d.Policy, d.BucketKey) // no prefix: overrides, usage and other callers know the key as it is
		}
		for _, l := range d.Limits {
			if l.Unlimited {
				d.unlimited = true
			} else if !slices.Contains(replaced, l.Name) {
				add(d, l, l.Encoded, s.keyPrefix+d.BucketKey+l.KeySuffix)
			}
		}
	}
	return checks
}

// replacedNames returns the names of the limits that the matched rules switch off with "replaces".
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

// askCluster sends the checks to the cluster as takes or as peeks, and records the results. A take of negative hits
// is a refund.
func (s *service) askCluster(ctx context.Context, kind wire.Kind, checks []*check) (err error) {
	if len(checks) == 0 {
		return nil
	}
	requests := make([]adapter.Request, len(checks))
	for i, c := range checks {
		c.descriptor.binding = nil // record picks it again
		switch {
		case kind == wire.Peek || c.descriptor.hits == 0:
			requests[i] = c.request(wire.Peek)
		case c.descriptor.refund:
			requests[i] = c.request(wire.Refund)
		default:
			requests[i] = s.takeFor(c)
		}
	}
	for i, a := range s.send(ctx, checks, requests) {
		err = cmp.Or(checks[i].record(requests[i].Kind, a), err)
	}
	return err
}

// isOverLimit reports whether any ordinary descriptor is over its limit, or all quotas are.
func (s *service) isOverLimit(descriptors []descriptor) bool {
	var quotaOver, quotaLeft bool
	for _, d := range descriptors {
		switch {
		case d.binding == nil && d.failure != nil:
			quotaLeft = quotaLeft || d.quota && !isRuleError(d.failure) // an undecided quota may have room
		case d.binding == nil:
			// With QUOTA_MODE, envoyproxy/ratelimit sees a descriptor without a limit as a quota that never runs out.
			quotaLeft = quotaLeft || s.quotaMode && !d.unlimited
		case d.quota:
			quotaOver = quotaOver || d.isOver()
			quotaLeft = quotaLeft || !d.isOver()
		case d.isOver():
			return true
		}
	}
	return quotaOver && !quotaLeft
}

// How long a refund may take. We don't refund to a window that ends sooner, because the refund might land in the next
// window.
const (
	refundTimeout     = 100 * time.Millisecond
	longRefundTimeout = time.Second // for a flood, in which the cluster is slow
)

// charge charges all checks. The limits of a rule may be in different shards, so if its denials are free, charge then
// refunds the limits that outlast a denial.
func (s *service) charge(ctx context.Context, checks []*check) error {
	began := time.Now()
	err := s.askCluster(ctx, wire.Take, checks)
	var longer []*check
	for _, c := range checks {
		deniesSooner := func(other *check) bool {
			isDenial := other.Err == nil && !other.Allowed
			return other.descriptor == c.descriptor && isDenial && other.ResetAfter < c.ResetAfter
		}
		if c.descriptor.isOver() && s.isDenialFree(c) && slices.ContainsFunc(checks, deniesSooner) {
			longer = append(longer, c)
		}
	}
	s.refundCharged(ctx, longer, began, longRefundTimeout)
	return err
}

// chargeIfAllowed charges all checks or none. Their keys may be in different shards, so it peeks first. If
// another request then wins the race, it gives the hits back. If that fails, they stay charged.
func (s *service) chargeIfAllowed(ctx context.Context, descriptors []descriptor, checks []*check) error {
	// These apply even if the request is denied.
	always, checks := partition(checks, func(c *check) bool { return c.descriptor.refund || c.descriptor.CountDenied })
	s.warnOfEndlessBudgets(checks)
	if err := s.askCluster(ctx, wire.Take, always); err != nil {
		return err
	}
	if err := s.askCluster(ctx, wire.Peek, checks); err != nil {
		return err
	}
	if err := s.peekAtOversized(ctx, checks); err != nil {
		return err
	}
	began := time.Now()
	if s.isOverLimit(descriptors) {
		var billed []*check
		if s.shadowMode { // the request passes all the same
			billed, checks = partition(checks, (*check).isMetered)
		}
		s.takeDenied(ctx, checks)
		s.refundCharged(ctx, checks, began, refundTimeout)
		return s.askCluster(ctx, wire.Take, billed)
	}
	err := s.askCluster(ctx, wire.Take, checks)
	if err != nil || s.isOverLimit(descriptors) {
		s.refundCharged(ctx, checks, began, refundTimeout)
	}
	return err
}

// warnOfEndlessBudgets is for checks whose denials are free. An addend of 0 suggests that the charge comes later.
func (s *service) warnOfEndlessBudgets(checks []*check) {
	for _, c := range checks {
		if c.descriptor.hits == 0 {
			s.budgetLog.Do(func() {
				s.Log.Warn("STOP_CACHE_KEY_INCREMENT_WHEN_OVERLIMIT drops charges that don't fit, so a budget that "+
					"Envoy charges after the response may never run out; give the rule count_denied: true, "+
					"or unset the variable", "rule", c.descriptor.StatPath)
			})
		}
	}
}

// partition returns the elements for which f is true, and the others.
func partition[T any](list []T, f func(T) bool) (yes, no []T) {
	for _, c := range list {
		if f(c) {
			yes = append(yes, c)
		} else {
			no = append(no, c)
		}
	}
	return yes, no
}

// takeDenied sends a take to each policy whose peek has denied the request, because only a denied take starts a block.
// The request stays denied, whatever the cluster says.
func (s *service) takeDenied(ctx context.Context, checks []*check) {
	var denied []*check
	var takes []adapter.Request
	for _, c := range checks {
		// The limit is 0 if the key is blocked already, or if its hits can never fit.
		hasNews := c.Limit > 0 || c.Credits || c.unreported > 0
		if c.limit == nil && c.descriptor.isOver() && c.descriptor.hits > 0 && hasNews {
			take := c.request(wire.Take)
			take.RepeatedDenials = c.unreported
			denied, takes = append(denied, c), append(takes, take)
		}
	}
	if len(takes) == 0 {
		return
	}
	for i, a := range s.store.Decide(ctx, proxy{ctx}, takes) {
		switch c := denied[i]; {
		case a.Err != nil:
		case a.Allowed: // tokens have come back since the peek
			c.Charged, c.ResetAfter, c.Receipt = a.Charged, a.ResetAfter, a.Receipt
		default:
			c.ResetAfter = a.RetryAfter // includes the block
		}
	}
}

// refundCharged gives back the hits that the cluster has taken since began, except those that count as usage.
func (s *service) refundCharged(ctx context.Context, checks []*check, began time.Time, timeout time.Duration) {
	var refunds []adapter.Request
	for _, c := range checks {
		isBucket := c.limit != nil && !c.limit.IsCounter()
		inSameWindow := c.ResetAfter.Duration()-time.Since(began) > timeout
		if c.Charged && !c.Recorded() && (isBucket || inSameWindow) {
			refunds = append(refunds, c.request(wire.Refund))
		}
	}
	if len(refunds) > 0 {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), timeout)
		defer cancel()
		s.store.Decide(ctx, proxy{ctx}, refunds)
	}
}
