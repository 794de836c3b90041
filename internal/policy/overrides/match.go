package overrides

import (
	"iter"
	"net/netip"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

// IsShared reports whether o is for a prefix or a network, rather than for one key.
func IsShared(o api.Override) bool { return o.Network != "" || strings.HasSuffix(o.Key, "*") }

// Matches reports whether an override or a ban would match a key.
func Matches(o api.Override, key string) bool {
	return NewIndex([]api.Override{o}, o.Action).Covering(&api.Override{Key: key}) != nil
}

// Index finds the overrides or bans that match all keys of another override.
type Index struct {
	keys, prefixes map[string]*api.Override
	networks       map[netip.Prefix]*api.Override
}

// NewIndex indexes the overrides of a list that have an action.
func NewIndex(list []api.Override, action string) Index {
	return indexOf(list, func(o *api.Override) bool { return o.Action == action })
}

// Lookup returns a function like [Covering] for a list of a policy's overrides and bans. For the id of a ban, it
// returns only that ban.
func Lookup(list []api.Override) func(api.OverrideID) []*api.Override {
	bans, others := indexOf(list, IsBan), indexOf(list, func(o *api.Override) bool { return !IsBan(o) })
	return func(id api.OverrideID) []*api.Override {
		keys := &api.Override{Key: id.Key, Network: id.Network}
		if id.Action != api.ActionBan {
			return slices.Collect(others.all(keys))
		}
		if ban := bans.Covering(keys); ban != nil && ban.ID() == id {
			return []*api.Override{ban}
		}
		return nil
	}
}

func indexOf(list []api.Override, includes func(*api.Override) bool) Index {
	x := Index{map[string]*api.Override{}, map[string]*api.Override{}, map[netip.Prefix]*api.Override{}}
	for i := range list {
		o := &list[i]
		if !includes(o) {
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

// Covering returns the narrowest entry that matches all keys of o, or nil.
func (x Index) Covering(o *api.Override) *api.Override {
	for narrowest := range x.all(o) {
		return narrowest
	}
	return nil
}

// all iterates over the entries that match all keys of o, the narrowest first.
func (x Index) all(o *api.Override) iter.Seq[*api.Override] {
	return func(yield func(*api.Override) bool) {
		stopsAt := func(entry *api.Override) bool { return entry != nil && !yield(entry) }
		if stopsAt(x.keys[o.Key]) {
			return
		}
		prefix, isPattern := api.CutPattern(o.Key)
		if len(x.networks) > 0 && !isPattern {
			for network := range enclosingNetworks(policy.CallerOf(o.Key + o.Network)) {
				if stopsAt(x.networks[network]) {
					return
				}
			}
		}
		for n := len(prefix); n >= 0 && !stopsAt(x.prefixes[prefix[:n]]); n-- {
		}
	}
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
