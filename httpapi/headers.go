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
	h.report(r, res, onStack[:]).SetIn(header, limitheader.Report{})
}

// report returns what the headers say about a decision. It uses the memory of buf.
func (h *Handler) report(r *request, res *result, buf []limitheader.Limit) limitheader.Report {
	styleOf := func(budget int) limitheader.Style {
		set := res.budgets[budget].Set
		name, _ := api.CutAnonymous(set.Policy)
		return h.headerStyle(r, name, set.Revision)
	}
	name, _ := api.CutAnonymous(res.budgets[0].Set.Policy)
	return limitheader.Report{}.With(name, res.budgets.HeaderLimits(buf), styleOf, time.Now())
}

// headerStyle returns which headers a policy asks for, after a decision with this revision of it.
func (h *Handler) headerStyle(r *request, policy string, revision uint64) limitheader.Style {
	p, _ := h.host.PolicyHTTP(r.Context(), policy, revision)
	return limitheader.StyleOf(p.Headers)
}

// retryAfter returns the header of a denial, which is the longest wait of all budgets.
func (res *result) retryAfter() string {
	binding := &res.Limits[res.BindingIndex]
	seconds := wire.CeilDiv(cmp.Or(binding.RetryAfterUS, binding.ResetAfterUS), 1e6)
	var onStack [4]limitheader.Limit
	return res.budgets.HeaderLimits(onStack[:]).RetryAfter(seconds)
}

// addHeadersIfAsked gives a decision the headers that middleware should send to its own caller.
func (h *Handler) addHeadersIfAsked(r *request, res *result, d *api.Decision) {
	if r.Header.Get(api.HeaderHeaders) != "true" {
		return
	}
	var onStack [4]limitheader.Limit
	report, header := h.report(r, res, onStack[:]), http.Header{}
	report.SetIn(header, limitheader.Report{})
	if !d.Allowed {
		header.Set("Retry-After", res.retryAfter())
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
