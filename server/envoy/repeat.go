package envoy

import (
	"slices"
	"time"

	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/pipeline/localdecide"
	"github.com/rlstore/rlstore/internal/wire"
)

// The service remembers denials itself, because only it knows whether a counter is over its limit, and because its takes
// overdraw. LOCAL_CACHE_SIZE_IN_BYTES turns that on for all rules, and remember_denials for those that name the policy.

// localCacheDuration is the remember_denials of LOCAL_CACHE_SIZE_IN_BYTES.
const localCacheDuration = time.Second

func (s *service) now() time.Duration { return time.Since(s.started) }

func (c *check) take() localdecide.Take {
	return localdecide.Take{Policy: c.policy, Key: c.key, Cost: c.descriptor.hits}
}

// mayRepeat reports whether a denial of c can do without the cluster. Hits that are served or must count can't.
func (s *service) mayRepeat(c *check) bool {
	d := c.descriptor
	mayBeUsage := c.limit == nil && s.mayPassIfDenied(c)
	return d.hits > 0 && !d.refund && !d.CountDenied && !mayBeUsage
}

// repeatDenials decides the descriptors that have a cached denial, and returns the checks of the others.
func (s *service) repeatDenials(checks []*check) []*check {
	if !s.denials.IsUsed() {
		return checks
	}
	now := s.now()
	for _, c := range checks {
		if !s.mayRepeat(c) || c.descriptor.isRepeated {
			continue
		}
		// A counter's limit is no part of its name.
		isValid := func(r *adapter.Result) bool { return !c.isCounter() || r.Limit == int64(c.limit.Requests) }
		d, unreported, ok := s.denials.Repeat(c.take(), now, isValid)
		c.unreported = unreported
		if ok {
			c.Result = d.Answer
			c.ResetAfter -= min(c.ResetAfter, wire.SpanOf(now-d.Received))
			c.descriptor.binding, c.descriptor.isRepeated = c, true
		}
	}
	return slices.DeleteFunc(checks, func(c *check) bool { return c.descriptor.isRepeated })
}

// rememberDenials learns from checks that were sent at some time.
func (s *service) rememberDenials(checks []*check, sent time.Duration) {
	now := s.now()
	for _, c := range checks {
		rememberFor := c.RememberFor
		if s.hasLocalCache && rememberFor == 0 {
			rememberFor = localCacheDuration
		}
		switch {
		case c.descriptor.refund:
			s.denials.Forget(c.policy, c.key, now)
		case rememberFor > 0 && !c.Allowed && c.Err == nil && s.mayRepeat(c):
			answer := c.Result
			answer.Charged, answer.Receipt = false, ""
			s.denials.Add(c.take(), localdecide.Denial[adapter.Result]{
				Answer: answer, Sent: sent, Received: now, Wait: c.ResetAfter.Duration(), RememberFor: rememberFor,
			})
		}
	}
}
