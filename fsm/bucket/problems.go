package bucket

import (
	"strings"

	"github.com/rlstore/rlstore/api"
)

// An operation that is not applied gets an [api.Problem]. Sessions store its code and its detail with their replies, so
// changing the wording needs a new format.

// Invalidf returns an [api.InvalidRequest] problem.
func Invalidf(format string, args ...any) *api.Problem {
	return api.NewProblem(api.InvalidRequest, format, args...)
}

// ErrNoPermits is the problem of an acquire if s has no concurrency limit.
func (s *Set) ErrNoPermits() *api.Problem {
	return Invalidf("policy %q has no concurrency limit, so it has no permits", s.Policy)
}

// ErrNoLimit is the problem of a cost for a limit that s lacks.
func (s *Set) ErrNoLimit(name string) *api.Problem {
	return Invalidf("policy %q has no limit %q for this key; its limits are %s", s.Policy, name, strings.Join(s.Names, ", "))
}

func (s *Set) errPermitRequired() *api.Problem {
	return api.NewProblem(api.PermitRequired, "policy %q limits concurrency, so it needs a permit", s.Policy)
}

func (s *Set) errExceedsBurst(e excess) *api.Problem {
	switch {
	case e.limit < 0:
		return api.NewProblem(api.CostExceedsBurst, "the cost is %d, but policy %q has a burst of %d", e.cost, s.Policy, e.burst)
	case e.cost > e.burst:
		return api.NewProblem(api.CostExceedsBurst,
			"the cost for %q is %d, but that limit allows at most %d at once", s.Names[e.limit], e.cost, e.burst)
	}
	return api.NewProblem(api.CostExceedsBurst,
		"the cost for %q is %d, but that limit keeps %d of its %d for requests with priority",
		s.Names[e.limit], e.cost, s.headroom[e.limit], e.burst)
}

// errNotFromMemory is the problem of a lease or a sync with limits that need the cluster.
func (s *Set) errNotFromMemory() *api.Problem {
	switch {
	case s.NeedsPermit:
		return s.errPermitRequired()
	case s.Pooled:
		return Invalidf("policy %q has a pool, so its tokens can't be spent from memory", s.Policy)
	}
	return Invalidf("policy %q has credits or headroom, so its tokens can't be leased", s.Policy)
}
