package policycmd

import (
	"context"
	"iter"
	"net/netip"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/policy"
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
		if isBan(&o) {
			bans = append(bans, o)
		} else {
			overrides = append(overrides, o)
		}
	}
	return overrides, bans
}

func isBan(o *api.Override) bool { return o.Action == api.ActionBan }

func isTemporary(o *api.Override) bool { return o.ExpiresInMS > 0 }

func isPermanentPlan(o *api.Override) bool { return o.Plan != "" && !isTemporary(o) }

// layers returns o and all that lies beneath it. o may be nil.
func layers(o *api.Override) (list []*api.Override) {
	for ; o != nil; o = o.Then {
		list = append(list, o)
	}
	return list
}

// permanentLayer returns what is left of o after all its temporary layers have ended, or nil. o may be nil.
func permanentLayer(o *api.Override) *api.Override {
	for o != nil && isTemporary(o) {
		o = o.Then
	}
	return o
}

// billingDay returns the day on which the months of o's keys start, or 0 if no layer names one. o may be nil.
func billingDay(o *api.Override) int64 {
	for _, layer := range layers(o) {
		if day := policy.BillingDay(layer); day != 0 {
			return day
		}
	}
	return 0
}

// hasSameEffect reports whether two layers give their keys the same action, plan or limits.
func hasSameEffect(a, b *api.Override) bool {
	return a.Action == b.Action && a.Plan == b.Plan && slices.Equal(a.Limits, b.Limits)
}

// coverIndex finds the overrides or bans that match all keys of another override.
type coverIndex struct {
	keys, prefixes map[string]*api.Override
	networks       map[netip.Prefix]*api.Override
}

// newCoverIndex indexes the overrides of a list that have an action.
func newCoverIndex(list []api.Override, action string) coverIndex {
	x := coverIndex{map[string]*api.Override{}, map[string]*api.Override{}, map[netip.Prefix]*api.Override{}}
	for i := range list {
		o := &list[i]
		if o.Action != action {
			continue
		}
		prefix, isPattern := api.CutPattern(o.Key)
		switch network, isNetwork := policy.NetworkOfKey(o.Network); {
		case isNetwork:
			x.networks[network] = o
		case isPattern:
			x.prefixes[prefix] = o
		default:
			x.keys[o.Key] = o
		}
	}
	return x
}

// covering returns the narrowest entry that matches all keys of o, or nil.
func (x coverIndex) covering(o *api.Override) *api.Override {
	if exact := x.keys[o.Key]; exact != nil {
		return exact
	}
	prefix, isPattern := api.CutPattern(o.Key)
	if len(x.networks) > 0 && !isPattern {
		for network := range enclosingNetworks(policy.CallerOf(o.Key + o.Network)) {
			if wider := x.networks[network]; wider != nil {
				return wider
			}
		}
	}
	for n := len(prefix); n >= 0; n-- {
		if wider := x.prefixes[prefix[:n]]; wider != nil {
			return wider
		}
	}
	return nil
}

// enclosingNetworks iterates over the networks that contain an address or a network, smallest first.
func enclosingNetworks(key string) iter.Seq[netip.Prefix] {
	return func(yield func(netip.Prefix) bool) {
		network, ok := policy.NetworkOfKey(key)
		for bits := network.Bits(); ok && bits >= 0; bits-- {
			ok = yield(netip.PrefixFrom(network.Addr(), bits).Masked())
		}
	}
}
