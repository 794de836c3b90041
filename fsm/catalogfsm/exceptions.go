package catalogfsm

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// exceptions holds all that a policy says about particular keys. It is immutable.
type exceptions struct {
	overrides, bans *overrideTable // never nil

	// oldNames has the names of the limits that the policy had when it reached format 11, unless it has removed them
	// since. It is nil for other policies. Older lists of limits have left those out on purpose; see
	// [Policy.baseLimits].
	oldNames []string
}

var noExceptions = exceptions{overrides: noOverrides, bans: noOverrides}

func (e exceptions) count() int { return e.overrides.count() + e.bans.count() }

// nextExpiry returns when the first override or ban expires, or 0 if none does.
func (e exceptions) nextExpiry() uint64 {
	return earlier(e.overrides.nextExpiry(), e.bans.nextExpiry())
}

// tableOf returns the table that would have an id.
func (e exceptions) tableOf(id api.OverrideID) *overrideTable {
	if id.Action == api.ActionBan {
		return e.bans
	}
	return e.overrides
}

// get returns the override or the ban with an id, or nil.
func (e exceptions) get(id api.OverrideID) *override { return e.tableOf(id).get(id) }

// edited returns the result of an edit of both tables. edit gets the part of a list that belongs to its table, unless that is empty.
func (e exceptions) edited(list []*override, edit func(*overrideTable, []*override) *overrideTable) exceptions {
	var overrides, bans []*override
	for _, o := range list {
		if o.isBan() {
			bans = append(bans, o)
		} else {
			overrides = append(overrides, o)
		}
	}
	if overrides != nil {
		e.overrides = edit(e.overrides, overrides)
	}
	if bans != nil {
		e.bans = edit(e.bans, bans)
	}
	return e
}

// with returns a copy of e with these overrides and bans, which replace any with the same ids. Their own ids must differ.
func (e exceptions) with(list []*override) exceptions {
	return e.edited(list, func(t *overrideTable, part []*override) *overrideTable { return t.with(part...) })
}

// shortened is [overrideTable.shortened] for both tables.
func (e exceptions) shortened(revision uint64, list []*override, rest func(*override) *override) exceptions {
	return e.edited(list, func(t *overrideTable, part []*override) *overrideTable { return t.shortened(revision, part, rest) })
}

// expired returns the stacks and the bans of which something has expired by a cluster time.
func (e exceptions) expired(now uint64) []*override {
	return append(e.overrides.expired(now), e.bans.expired(now)...)
}

// upgraded returns the exceptions of a policy that moves from one format to another.
func (e exceptions) upgraded(doc *api.Policy, from, to uint8) exceptions {
	if formats.Terms.In(from) || !formats.Terms.In(to) || e.overrides.count() == 0 {
		return e
	}
	e.oldNames = nil
	for part := doc; part != nil; part = policy.AnonymousPart(part) {
		for _, l := range part.Limits {
			e.oldNames = append(e.oldNames, l.Name)
		}
	}
	return e
}

// afterEdit returns e for a new document of its policy.
func (e exceptions) afterEdit(doc *api.Policy) exceptions {
	isRemoved := func(name string) bool { return policy.LimitNamed(doc, name) == nil }
	e.oldNames = slices.DeleteFunc(slices.Clone(e.oldNames), isRemoved)
	return e
}
