package httpapi

import (
	"cmp"
	"math"
	"net/http"
	"slices"
	"strconv"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/util/limitheader"
)

// setRateLimitHeaders sets the standard headers, and the older ones if the policy asks for them.
func (h *Handler) setRateLimitHeaders(header http.Header, r *request, res *result) {
	var onStack [4]limitheader.Limit
	limits := res.budgets.HeaderLimits(onStack[:])
	limits.AddTo(header)
	own := res.budgets[0].Set
	name, _ := api.CutAnonymous(own.Policy)
	if p, _ := h.policyHTTP(r.Context(), name, own.Revision); slices.Contains(p.Headers, policy.XRateLimit) {
		limits.SetXRateLimit(header)
	}
}

// setRetryAfter sets the header of a denial to the longest wait of all budgets.
func (res *result) setRetryAfter(header http.Header) {
	binding := &res.Limits[res.BindingIndex]
	header.Set("Retry-After", decimal(ceilDiv(cmp.Or(binding.RetryAfterUS, binding.ResetAfterUS), 1e6)))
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

func decimal(n int64) string { return strconv.FormatInt(n, 10) }

// ceilDiv returns v/unit, rounded up.
func ceilDiv(v, unit uint64) int64 {
	q := v / unit
	if v%unit != 0 {
		q++
	}
	return int64(min(q, math.MaxInt64))
}
