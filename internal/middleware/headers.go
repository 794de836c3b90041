package middleware

import (
	"cmp"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/util/limitheader"
)

// HeaderLimits returns the limits that the headers of a decision describe.
func HeaderLimits(d *client.Decision) limitheader.Limits {
	budgets := d.Budgets
	if len(budgets) == 0 {
		budgets = []client.State{d.State}
	}
	var all []limitheader.Limit
	for i := range budgets {
		s := &budgets[i]
		if s.Limit == 0 && s.LimitName == "" { // an outage fallback decided, without a bucket
			continue
		}
		for _, l := range Limits(s) {
			if d.Allowed {
				l.RetryAfter = 0
			}
			all = append(all, limitheader.Limit{
				Budget: i, Policy: s.Policy, Name: l.Name, Unit: l.Unit,
				Burst: l.Limit, Rate: l.Rate, Per: l.Per, Window: l.Window, Remaining: l.Remaining,
				ResetSeconds: limitheader.Seconds(l.ResetAfter), RetrySeconds: limitheader.Seconds(l.RetryAfter),
				Excess: limitheader.Excess(cmp.Or(l.RetryAfter, l.ResetAfter)), IsFixed: l.IsFixed,
				Binding: l.Name == s.LimitName, DeniesNothing: l.Overage, Unenforced: s.Unenforced,
			})
		}
	}
	return limitheader.Select(all)
}

// RetryAfter returns the header for a denial.
func RetryAfter(d *client.Decision) string {
	return HeaderLimits(d).RetryAfter(limitheader.Seconds(d.RetryAfter))
}
