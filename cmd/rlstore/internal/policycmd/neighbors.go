package policycmd

import (
	"cmp"
	"context"
	"slices"
	"sync"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/policy/hazards"
	"github.com/rlstore/rlstore/internal/policy/overrides"
	"github.com/rlstore/rlstore/internal/policy/warnings"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// isNeighbor reports whether a stored override may affect the rows of a list, or undercut one of the list's denies.
func isNeighbor(o *api.Override, list rowIndex, denies overrides.Index) bool {
	if overrides.IsBan(o) && (overrides.IsShared(*o) || list.get(api.OverrideID{Key: o.Key}) != nil) {
		return true
	}
	return o.Action == api.ActionAllow || list.mayCoverOthers(o) || list.hasTwinOf(o) || denies.Covering(o) != nil
}

// lookUpNeighbors returns the overrides of a list that may deserve a refusal or a warning, their positions in it, and
// the stored overrides and bans that those depend on. The rest is routine, and stays packed.
func lookUpNeighbors(ctx context.Context, c *client.Client, p *api.Policy,
	all *packedList) (list []api.Override, positions []int, stored []api.Override, err error) {
	var actions []api.Override
	for o := range unpacked(all.rows) {
		if o.Action != "" {
			actions = append(actions, o)
		}
	}
	isShort := len(all.rows) <= maxSinglePuts // [lookUpChanges] looks up their own keys
	_, bans := splitBans(actions)
	sources := []string{""}
	switch onlyBans := len(bans) == len(all.rows); {
	case isShort && !slices.ContainsFunc(actions, overrides.ShutsOutMany):
		sources = nil
	case isShort && onlyBans:
		sources = []string{api.ActionAllow}
	case onlyBans:
		sources = []string{api.ActionAllow, api.ActionBan}
	}
	index, denies := all.index(), overrides.NewIndex(actions, api.ActionDeny)
	for _, action := range sources {
		err = cmp.Or(err, eachStored(ctx, c, p.Name, action, func(o *api.Override) {
			if isNeighbor(o, index, denies) {
				stored = append(stored, *o)
			} else if row := index.get(o.ID()); row != nil {
				row.stored = all.pack(*o)
			}
		}))
	}

	covering, banned := overrides.Lookup(stored), overrides.NewIndex(slices.Concat(stored, bans), api.ActionBan)
	var own *api.Override // the stack that is packed in the current row, if any
	known := hazards.Empty()
	known.Policy = p
	known.Covering = func(id api.OverrideID) []*api.Override {
		if own != nil && own.ID() == id {
			return slices.Insert(covering(id), 0, own)
		}
		return covering(id)
	}
	i := 0
	for o := range unpacked(all.rows) {
		own = nil
		if row := all.rows[i]; row.stored != "" {
			own = new(row.unpack(row.stored))
		}
		// The first rows always stay, because the rules for a short list differ.
		if i <= maxSinglePuts || banned.Covering(&o) != nil || index.hasTwinOf(&o) || !isRoutine(known, own, &o) {
			list, positions = append(list, o), append(positions, i)
			if own != nil {
				stored = append(stored, *own)
			}
		}
		i++
	}
	return list, positions, stored, err
}

// isRoutine reports whether writing o causes no refusal and no warning. old is the stack of its target, or nil.
func isRoutine(stored hazards.Stored, old, o *api.Override) bool {
	if o.Action != "" { // it may affect others
		return false
	}
	changes := []warnings.Change{{ID: o.ID(), Old: old, New: o}}
	return len(hazards.OfOverrides(stored, []api.Override{*o}, nil)) == 0 &&
		len(warnings.OfOverrides(stored.Policy, changes)) == 0
}

// deniesMany reports whether a change denies a pattern or a network.
func deniesMany(c warnings.Change) bool {
	return c.New != nil && !overrides.IsBan(c.New) && overrides.ShutsOutMany(*c.New)
}

// noteNeighbors sets the fields Ban and Served of changes. stored has the overrides and bans that stay.
func noteNeighbors(ctx context.Context, c *client.Client, changes []warnings.Change, stored []api.Override) {
	bans, changeOf := overrides.NewIndex(stored, api.ActionBan), map[api.OverrideID]*warnings.Change{}
	var denials []api.Override
	for i := range changes {
		change := &changes[i]
		changeOf[change.ID] = change
		if change.New != nil && !overrides.IsBan(change.New) {
			change.Ban = bans.Covering(change.New)
		}
		if deniesMany(*change) {
			denials = append(denials, *change.New)
		}
	}
	coversTags := sync.OnceValue(func() bool {
		cluster, _ := c.Cluster(ctx) // without its format, the warning stays
		return formats.TagDenies.In(cluster.Format.Active)
	})
	denied := overrides.NewIndex(denials, api.ActionDeny)
	for i := range stored {
		o := &stored[i]
		isMeant := changeOf[o.ID()] != nil // the same command sets it
		if isMeant || o.Action == api.ActionDeny || bans.Covering(o) != nil {
			continue
		}
		deny := denied.Covering(o)
		if deny != nil && (o.Action == api.ActionAllow || !overrides.DeniesTag(deny) || !coversTags()) {
			changeOf[deny.ID()].Served = append(changeOf[deny.ID()].Served, o.ID().String())
		}
	}
}
