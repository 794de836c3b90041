package httpapi

import (
	"math"
	"net/http"
	"slices"
	"strconv"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/util/limitheader"
	"github.com/rlstore/rlstore/internal/wire"
)

// setRateLimitHeaders sets the standard headers, and the older ones if the policy asks for them.
func (s *Service) setRateLimitHeaders(h http.Header, res *result) {
	res.setRateLimit(h)
	name, _ := api.CutAnonymous(res.set.Policy)
	if p, ok := s.Node.Catalog().Policies[name]; ok && slices.Contains(p.Doc.Headers, policy.XRateLimit) {
		res.setXRateLimit(h)
	}
}

// setRateLimit sets the standard headers, which list every limit.
func (res *result) setRateLimit(h http.Header) {
	var fields limitheader.Fields
	for i, l := range res.Limits {
		limit := &res.set.Limits[i]
		fields.Add(limit.Name, limit.Burst, l.Remaining, limit.Window(), res.waitSeconds(i))
	}
	fields.Set(h)
}

// waitSeconds returns the time until a limit is full, or after a denial, until the same take would
// be allowed.
func (res *result) waitSeconds(limit int) int64 {
	l := res.Limits[limit]
	if res.Status == wire.StatusDenied && l.RetryAfterUS > 0 {
		return ceilDiv(l.RetryAfterUS, 1e6)
	}
	return ceilDiv(l.ResetAfterUS, 1e6)
}

// setXRateLimit sets the older X-RateLimit headers for the binding limit.
func (res *result) setXRateLimit(h http.Header) {
	l, limit := &res.Limits[res.BindingIndex], &res.set.Limits[res.BindingIndex]
	// Header.Set would canonicalize the prefix to "X-Ratelimit".
	h["X-RateLimit-Limit"] = []string{decimal(limit.Burst)}
	h["X-RateLimit-Remaining"] = []string{decimal(l.Remaining)}
	h["X-RateLimit-Reset"] = []string{decimal(res.waitSeconds(res.BindingIndex))}
}

func decimal(n int64) string { return strconv.FormatInt(n, 10) }

// ceilDiv returns v/unit, rounded up.
func ceilDiv(v, unit uint64) int64 {
	q := v / unit
	if v%unit != 0 {
		q++
	}
	return int64(min(q, math.MaxInt64))
}
