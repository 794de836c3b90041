package multibudget

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// Gates returns [api.Decision.Gates] for the response to op.
func (resp Response) Gates(op *wire.Op) []api.Gate {
	if op.MaxWaitMS == 0 && !op.Kind.MakesHold() {
		return nil
	}
	gates := []api.Gate{}
	for budget := range resp {
		r := &resp[budget]
		if r.Set == nil || r.Set.Enforcement != wire.EnforceFully {
			continue
		}
		for i, v := range r.Limits {
			l := &r.Set.Limits[i]
			isDeny := l.Name == api.DenyLimit // an override with a rate of 0 is one, too
			if l.Shadow || l.ReportsOverage || api.IsStandIn(l.Name) && !isDeny {
				continue
			}
			g := api.Gate{
				Name: l.Name, Budget: budget, Algorithm: l.Algorithm.ForClients().Traits().Name,
				Closed: isDeny || l.IsClosed(), Limit: l.Burst, Remaining: v.Remaining,
				RetryAfterMS: api.Millis(wire.FromMicros(v.RetryAfterUS)),
				ResetAfterMS: api.Millis(wire.FromMicros(v.ResetAfterUS)),
			}
			if !l.Credits || r.Credits == 0 {
				g.WindowUS = l.Window().Microseconds()
			}
			gates = append(gates, g)
		}
		if r.WaitUS > 0 && len(gates) == 0 {
			gates = append(gates, api.Gate{Name: api.PauseLimit, Budget: budget})
		}
	}
	return gates
}
