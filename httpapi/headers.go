package httpapi

import (
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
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

// setRateLimit sets the headers of draft-ietf-httpapi-ratelimit-headers. For each limit they list the quota
// q, the window w (for a bucket, the time it takes to fill), the remaining tokens r, and the wait t. Times
// are in seconds.
func (res *result) setRateLimit(h http.Header) {
	var policies, states []string
	for i, l := range res.Limits {
		info := &res.set.Limits[i]
		name := `"` + info.Name + `"` // names need no escaping
		quota := name + ";q=" + decimal(min(info.Burst, maxField))
		if w := info.Window(); w > 0 {
			quota += ";w=" + decimal(ceilDiv(uint64(w), uint64(time.Second)))
		}
		policies = append(policies, quota)
		states = append(states, name+";r="+decimal(min(l.Remaining, maxField))+";t="+decimal(min(res.waitSeconds(i), maxField)))
	}
	// Header.Set would canonicalize the name to "Ratelimit".
	h["RateLimit-Policy"], h["RateLimit"] = []string{strings.Join(policies, ", ")}, []string{strings.Join(states, ", ")}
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
	l, info := &res.Limits[res.Binding], &res.set.Limits[res.Binding]
	// Header.Set would canonicalize the prefix to "X-Ratelimit".
	h["X-RateLimit-Limit"] = []string{decimal(info.Burst)}
	h["X-RateLimit-Remaining"] = []string{decimal(l.Remaining)}
	h["X-RateLimit-Reset"] = []string{decimal(res.waitSeconds(res.Binding))}
}

// maxField is the largest integer of a structured field (RFC 9651, 3.3.1).
const maxField = 999_999_999_999_999

func decimal(n int64) string { return strconv.FormatInt(n, 10) }

// ceilDiv returns v/unit, rounded up.
func ceilDiv(v, unit uint64) int64 {
	q := v / unit
	if v%unit != 0 {
		q++
	}
	return int64(min(q, math.MaxInt64))
}
