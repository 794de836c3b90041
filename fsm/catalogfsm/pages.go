package catalogfsm

import (
	"iter"
	"strings"

	"github.com/rlstore/rlstore/api"
)

// These begin the cursors of a network and of a ban. No key of an override goes on after a '*'.
const (
	networkCursor = "*"
	banCursor     = "**"
)

// OverrideCursor returns the argument of [Policy.OverrideList] that continues after an override or a ban.
func OverrideCursor(id api.OverrideID) string {
	cursor := id.Key
	if id.Network != "" {
		cursor = networkCursor + id.Network
	}
	if id.Action == api.ActionBan {
		return banCursor + cursor
	}
	return cursor
}

// OverrideList returns a page of up to limit overrides and bans. The bans come last, so that a program that knows nothing of
// them gets full pages. after is "" for the first page, or else an [OverrideCursor] or any key.
func (p *Policy) OverrideList(after string, limit int, now uint64) api.OverrideList {
	list := api.OverrideList{
		Policy: p.Doc.Name, Revision: p.Doc.Revision, Overrides: []api.Override{},
		Total: p.overrides.count(), TotalBans: p.bans.count(),
	}
	afterBan, isAmongBans := strings.CutPrefix(after, banCursor)
	var page []api.Override
	if !isAmongBans {
		page, afterBan = p.overrides.page(after, limit+1, now), ""
	}
	page = append(page, p.bans.page(afterBan, limit+1-len(page), now)...)
	if len(page) > limit {
		page, list.After = page[:limit], OverrideCursor(page[limit-1].ID())
	}
	for _, o := range page {
		if o.Action == api.ActionBan {
			list.Bans = append(list.Bans, o)
		} else {
			list.Overrides = append(list.Overrides, o)
		}
	}
	return list
}

// page returns up to limit overrides after a cursor. Keys and patterns come first, then networks.
func (t *overrideTable) page(after string, limit int, now uint64) []api.Override {
	if network, ok := strings.CutPrefix(after, networkCursor); ok {
		if key := sortKeyOf(api.OverrideID{Network: network}); len(key) > len(networkMark) {
			after = key
		}
	}
	page := []api.Override{}
	for key, o := range t.all.from(after) {
		if len(page) >= limit {
			break
		}
		if key != after {
			page = append(page, o.toAPI(now))
		}
	}
	return page
}

// Overrides iterates over all overrides and bans.
func (p *Policy) Overrides(now uint64) iter.Seq[api.Override] {
	return func(yield func(api.Override) bool) {
		for _, t := range []*overrideTable{p.overrides, p.bans} {
			for _, o := range t.all.from("") {
				if !yield(o.toAPI(now)) {
					return
				}
			}
		}
	}
}

// Exemptions iterates over the overrides that allow all takes.
func (p *Policy) Exemptions(now uint64) iter.Seq[api.Override] {
	return func(yield func(api.Override) bool) {
		for _, o := range p.overrides.all.from("") {
			if o.action() == api.ActionAllow && !yield(o.toAPI(now)) {
				return
			}
		}
	}
}
