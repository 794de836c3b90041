package catalogfsm

import (
	"cmp"
	"iter"
	"slices"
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
	return p.FindOverrides(OverrideFilter{}, after, limit, now)
}

// OverrideFilter selects the overrides and bans that match all of its non-empty fields.
type OverrideFilter struct {
	Action   string
	Contains string   // a part of the key, in any case
	Layers   []string // the target has a permanent layer with one of these names; see [LayerNames]
}

// LayerNames has the values of [OverrideFilter.Layers].
var LayerNames = []string{api.KindFile, api.KindContract, api.ActionAllow, api.ActionDeny}

// FindOverrides is like [Policy.OverrideList], but lists only what f selects. The totals count everything.
func (p *Policy) FindOverrides(f OverrideFilter, after string, limit int, now uint64) api.OverrideList {
	list := api.OverrideList{
		Policy: p.Doc.Name, Revision: p.Doc.Revision, Overrides: []api.Override{},
		Total: p.overrides.count(), TotalBans: p.bans.count(),
	}
	f.Contains = strings.ToLower(f.Contains)
	afterBan, isAmongBans := strings.CutPrefix(after, banCursor)
	var page []api.Override
	if !isAmongBans {
		afterBan = ""
	}
	if !isAmongBans && f.Action != api.ActionBan {
		page = p.overrides.page(f, after, limit+1, now)
	}
	if f.Action == "" || f.Action == api.ActionBan {
		page = append(page, p.bans.page(f, afterBan, limit+1-len(page), now)...)
	}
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
func (t *overrideTable) page(f OverrideFilter, after string, limit int, now uint64) []api.Override {
	if network, ok := strings.CutPrefix(after, networkCursor); ok {
		if key := sortKeyOf(api.OverrideID{Network: network}); len(key) > len(networkMark) {
			after = key
		}
	}
	page := []api.Override{}
	for o := range t.candidates(f, after) {
		if len(page) >= limit {
			break
		}
		if o.sortKey != after && f.accepts(o) {
			page = append(page, o.toAPI(now))
		}
	}
	return page
}

// isAllowOrDeny reports whether o, which may be nil, belongs in [overrideTable.byAction].
func (o *override) isAllowOrDeny() bool { return o != nil && o.action() != "" && !o.isBan() }

func (o *override) actionKey() string { return o.action() + " " + o.sortKey }

// fileLayers are the layers that each 'policy apply' lists, so they have an index.
var fileLayers = []string{api.KindFile, api.ActionAllow}

// concernsFiles reports whether o, which may be nil, belongs in [overrideTable.forFiles].
func (o *override) concernsFiles() bool {
	return o.find(OverrideFilter{Layers: fileLayers}.namesLayer) != nil
}

// candidates iterates over a superset of what f selects, in order, starting at a sort key.
func (t *overrideTable) candidates(f OverrideFilter, first string) iter.Seq[*override] {
	source, prefix := t.all, ""
	lacksIndex := func(layer string) bool { return !slices.Contains(fileLayers, layer) }
	switch {
	case f.Layers != nil && !slices.ContainsFunc(f.Layers, lacksIndex):
		source = t.forFiles
	case f.Contains != "":
		return t.mayContain(f.Contains, first)
	case f.Action != "" && f.Action != api.ActionBan:
		source, prefix = t.byAction, f.Action+" "
	}
	return func(yield func(*override) bool) {
		for key, o := range source.from(prefix + first) {
			if !strings.HasPrefix(key, prefix) || !yield(o) {
				return
			}
		}
	}
}

// accepts reports whether f selects one of its candidates. f.Contains must be in lower case.
func (f OverrideFilter) accepts(o *override) bool {
	hasText := f.Contains == "" || strings.Contains(strings.ToLower(o.sortKey), f.Contains)
	hasAction := f.Action == "" || o.action() == f.Action
	return hasText && hasAction && (f.Layers == nil || o.find(f.namesLayer) != nil)
}

func (f OverrideFilter) namesLayer(layer *override) bool {
	if layer.expires != 0 {
		return false
	}
	if isFromFile(layer) && slices.Contains(f.Layers, api.KindFile) {
		return true
	}
	return slices.Contains(f.Layers, cmp.Or(layer.action(), layer.layerKind()))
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
		for o := range p.overrides.candidates(OverrideFilter{Action: api.ActionAllow}, "") {
			if !yield(o.toAPI(now)) {
				return
			}
		}
	}
}
