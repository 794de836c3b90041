package policycmd

import (
	"context"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/layers"
)

// overridesAndBans returns the overrides of a policy, followed by its bans.
func overridesAndBans(ctx context.Context, c *client.Client, policy string) ([]api.Override, error) {
	overrides, err := c.Overrides(ctx, policy)
	if err != nil {
		return nil, err
	}
	bans, err := c.Bans(ctx, policy)
	return append(overrides, bans...), err
}

// splitBans separates the bans in a list from the other overrides. Neither result is nil.
func splitBans(list []api.Override) (overrides, bans []api.Override) {
	overrides, bans = []api.Override{}, []api.Override{}
	for _, o := range list {
		if layers.IsBan(&o) {
			bans = append(bans, o)
		} else {
			overrides = append(overrides, o)
		}
	}
	return overrides, bans
}
