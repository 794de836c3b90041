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
	"github.com/rlstore/rlstore/internal/util/limitheader"
	"github.com/rlstore/rlstore/internal/wire"
)

// setRateLimitHeaders sets the standard headers, and the older ones if the policy asks for them.
func (h *Handler) setRateLimitHeaders(header http.Header, r *request, res *result) {
	res.setRateLimit(header)
	own := res.budgets[0].Set
	name, _ := api.CutAnonymous(own.Policy)
	if p, _ := h.policyHTTP(r.Context(), name, own.Revision); slices.Contains(p.Headers, policy.XRateLimit) {
		limitheader.SetXRateLimit(header, res.headerLimit(res.BindingIndex))
	}
}

// setRateLimit sets the standard headers, which list every limit of the tightest budget.
func (res *result) setRateLimit(header http.Header) {
	var fields limitheader.Fields
	for i := range res.Limits {
		if !res.set.Limits[i].Shadow { // callers would slow down for it
			fields.Add(res.headerLimit(i))
		}
	}
	fields.AddTo(header)
}

func (res *result) setRetryAfter(header http.Header) {
	header.Set("Retry-After", decimal(res.waitSeconds(res.BindingIndex)))
}

// headersFor returns the headers that middleware should send to its own caller after a take.
func (h *Handler) headersFor(r *request, res *result) map[string]string {
	header := http.Header{}
	h.setRateLimitHeaders(header, r, res)
	if !res.Allowed(res.set) {
		res.setRetryAfter(header)
	}
	fields := make(map[string]string, len(header))
	for name, values := range header {
		fields[name] = strings.Join(values, ", ")
	}
	return fields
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

func (res *result) headerLimit(i int) limitheader.Limit {
	l := &res.set.Limits[i]
	size := l.Burst
	if l.Credits {
		size = limitheader.Quota(size, res.Limits[i].Remaining)
	}
	return limitheader.Limit{
		Name: l.Name, Burst: size, Rate: l.Rate, Per: time.Duration(l.PerNS), Window: l.Window(),
		Remaining: res.Limits[i].Remaining, WaitSeconds: res.waitSeconds(i),
	}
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
