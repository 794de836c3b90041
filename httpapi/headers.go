package httpapi

import (
	"cmp"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/util/limitheader"
	"github.com/rlstore/rlstore/internal/wire"
)

// setRateLimitHeaders sets the standard headers, and the older ones if the policy asks for them.
func (h *Handler) setRateLimitHeaders(header http.Header, r *request, res *result) {
	var onStack [4]limitheader.Limit
	h.report(r, limitheader.Report{}, res, onStack[:]).SetIn(header, limitheader.Report{})
}

// report adds a decision to what the headers say about a request. It uses the memory of buf.
func (h *Handler) report(r *request, earlier limitheader.Report, res *result,
	buf []limitheader.Limit) limitheader.Report {
	styleOf := func(budget int) limitheader.Style {
		set := res.budgets[budget].Set
		name, _ := api.CutAnonymous(set.Policy)
		p, _ := h.host.PolicyHTTP(r.Context(), name, set.Revision)
		return limitheader.StyleOf(p.Headers)
	}
	name, _ := api.CutAnonymous(res.budgets[0].Set.Policy)
	return earlier.With(name, res.budgets.HeaderLimits(buf), styleOf, time.Now())
}

// setRetryAfter sets the header of a denial to the longest wait of all budgets.
func (res *result) setRetryAfter(header http.Header) {
	binding := &res.Limits[res.BindingIndex]
	seconds := wire.CeilDiv(cmp.Or(binding.RetryAfterUS, binding.ResetAfterUS), 1e6)
	var onStack [4]limitheader.Limit
	header.Set("Retry-After", res.budgets.HeaderLimits(onStack[:]).RetryAfter(seconds))
}

// addHeadersIfAsked gives a decision the headers that middleware should send to its own caller.
func (h *Handler) addHeadersIfAsked(r *request, res *result, d *api.Decision) {
	if r.Header.Get(api.HeaderHeaders) != "true" {
		return
	}
	var onStack [4]limitheader.Limit
	report, header := h.report(r, limitheader.Report{}, res, onStack[:]), http.Header{}
	report.SetIn(header, limitheader.Report{})
	if !d.Allowed {
		res.setRetryAfter(header)
	}
	d.Headers = make(map[string]string, len(header))
	for name, values := range header {
		d.Headers[name] = strings.Join(values, ", ")
	}
	if l := report.Limits.Tightest(); l != nil {
		d.Tightest = &api.TightestLimit{
			Limit: l.Burst, Remaining: l.Remaining, ResetSeconds: l.WaitSeconds(), ResetAt: l.ResetAt,
			Unit: l.Unit, Unenforced: l.Unenforced,
		}
	}
}

func decimal(n int64) string { return strconv.FormatInt(n, 10) }
