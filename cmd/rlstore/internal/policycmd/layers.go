package policycmd

import (
	"context"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/policy/overrides"
)

// overridesAndBans returns the overrides of a policy, followed by its bans.
func overridesAndBans(ctx context.Context, c *client.Client, policy string) ([]api.Override, error) {
	list, err := c.Overrides(ctx, policy)
	if err != nil {
		return nil, err
	}
	bans, err := c.Bans(ctx, policy)
	return append(list, bans...), err
}

// splitBans separates the bans in a list from the other overrides. Neither result is nil.
func splitBans(list []api.Override) (others, bans []api.Override) {
	others, bans = []api.Override{}, []api.Override{}
	for _, o := range list {
		if overrides.IsBan(&o) {
			bans = append(bans, o)
		} else {
			others = append(others, o)
		}
	}
	return others, bans
}
