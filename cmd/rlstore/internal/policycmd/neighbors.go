package policycmd

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/overrides"
	"github.com/rlstore/rlstore/internal/policy/warnings"
)

// deniesMany reports whether a change denies a pattern or a network.
func deniesMany(c warnings.Change) bool {
	return c.New != nil && !overrides.IsBan(c.New) && overrides.ShutsOutMany(*c.New)
}

// noteNeighbors sets the fields Ban and Served of changes. stored has the overrides and bans that stay.
func noteNeighbors(changes []warnings.Change, stored []api.Override) {
	bans, changeOf := overrides.NewIndex(stored, api.ActionBan), map[api.OverrideID]*warnings.Change{}
	var denials []api.Override
	for i := range changes {
		c := &changes[i]
		changeOf[c.ID] = c
		if c.New != nil && !overrides.IsBan(c.New) {
			c.Ban = bans.Covering(c.New)
		}
		if deniesMany(*c) {
			denials = append(denials, *c.New)
		}
	}
	denied := overrides.NewIndex(denials, api.ActionDeny)
	for i := range stored {
		o := &stored[i]
		isMeant := changeOf[o.ID()] != nil // the same command sets it
		if isMeant || o.Action == api.ActionDeny || bans.Covering(o) != nil {
			continue
		}
		if deny := denied.Covering(o); deny != nil {
			changeOf[deny.ID()].Served = append(changeOf[deny.ID()].Served, o.ID().String())
		}
	}
}
