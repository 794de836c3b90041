package multibudget

import (
	"cmp"
	"time"

	"github.com/rlstore/rlstore/internal/util/limitheader"
	"github.com/rlstore/rlstore/internal/wire"
)

// HeaderLimits returns the limits that the headers of a decision describe. It uses the memory of buf.
func (resp Response) HeaderLimits(buf []limitheader.Limit) limitheader.Limits {
	all := buf[:0]
	for budget := range resp {
		r := &resp[budget]
		for i, v := range r.Limits {
			l := &r.Set.Limits[i]
			if r.Status != wire.StatusDenied {
				v.RetryAfterUS = 0
			}
			all = append(all, limitheader.Limit{
				Budget: budget, Policy: r.Set.Policy, Name: l.Name, Unit: l.Unit,
				Burst: l.Burst, Rate: l.Rate, Per: time.Duration(l.PerNS), Window: l.Window(), Remaining: v.Remaining,
				ResetSeconds: wire.CeilDiv(v.ResetAfterUS, 1e6), RetrySeconds: wire.CeilDiv(v.RetryAfterUS, 1e6),
				Excess:  limitheader.Excess(wire.FromMicros(cmp.Or(v.RetryAfterUS, v.ResetAfterUS))),
				IsFixed: l.Algorithm.Traits().Calendar,
				Binding: i == r.BindingIndex, DeniesNothing: l.Shadow || l.ReportsOverage,
				Unenforced: r.Set.Enforcement != wire.EnforceFully,
			})
		}
	}
	return limitheader.Select(all)
}
