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
func (h *Handler) setRateLimitHeaders(header http.Header, res *result) {
	res.setRateLimit(header)
	name, _ := api.CutAnonymous(res.set.Policy)
	if p, ok := h.Catalog.CatalogView().Policies[name]; ok && slices.Contains(p.Doc.Headers, policy.XRateLimit) {
		res.setXRateLimit(header)
	}
}

// setRateLimit sets the standard headers, which list every limit.
func (res *result) setRateLimit(header http.Header) {
	var fields limitheader.Fields
	for i, l := range res.Limits {
		limit := &res.set.Limits[i]
		fields.Add(limit.Name, limit.Burst, l.Remaining, limit.Window(), res.waitSeconds(i))
	}
	fields.AddTo(header)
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
func (res *result) setXRateLimit(header http.Header) {
	l, limit := &res.Limits[res.BindingIndex], &res.set.Limits[res.BindingIndex]
	// Header.Set would canonicalize the prefix to "X-Ratelimit".
	header["X-RateLimit-Limit"] = []string{decimal(limit.Burst)}
	header["X-RateLimit-Remaining"] = []string{decimal(l.Remaining)}
	header["X-RateLimit-Reset"] = []string{decimal(res.waitSeconds(res.BindingIndex))}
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
