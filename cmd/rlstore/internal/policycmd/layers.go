package policycmd

import (
	"context"
	"iter"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/policy/overrides"
)

// readStored returns the overrides and bans of a policy that keep accepts. A policy may have millions, so keep must
// accept few. Unless action is "", the node sends only those with that action.
func readStored(ctx context.Context, c *client.Client, policy, action string,
	keep func(*api.Override) bool) (list []api.Override, _ error) {
	err := eachStored(ctx, c, policy, action, func(o *api.Override) {
		if keep(o) {
			list = append(list, *o)
		}
	})
	return list, err
}

// eachStored is like [readStored], but passes each override to visit.
func eachStored(ctx context.Context, c *client.Client, policy, action string, visit func(*api.Override)) error {
	return visitAll(c.EachOverride(ctx, policy, action), visit)
}

// eachListable visits the stacks with a layer that [isFromFile] or [hasUnknownOwner] accepts. It skips the plans and
// bans of others, of which there may be millions.
func eachListable(ctx context.Context, c *client.Client, policy string, visit func(*api.Override)) error {
	layers := []string{api.KindFile, api.KindContract, api.ActionAllow, api.ActionDeny}
	return visitAll(c.EachOverrideWith(ctx, policy, layers...), visit)
}

func visitAll(stacks iter.Seq2[api.Override, error], visit func(*api.Override)) error {
	for o, err := range stacks {
		if err != nil {
			return err
		}
		visit(&o)
	}
	return nil
}

func keepAll(*api.Override) bool { return true }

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
