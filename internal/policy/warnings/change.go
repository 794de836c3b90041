package warnings

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/overrides"
)

// Change is an override or a ban that is created (Old is nil), removed (New is nil) or replaced.
type Change struct {
	ID       api.OverrideID
	Old, New *api.Override

	// These may be unknown.
	Applies *api.Override // to its keys so far; it may be that of a wider pattern or network
	Stored  *api.Override // what has been stored for it, with the layers beneath
	Day     int64         // on which the key's months have started so far; 0 for the policy's day
	Ban     *api.Override // that covers New
	Served  []string      // the overrides that undercut New, if it is a deny

	isApplied bool // see [OfApplied]
}

// Learn completes the change of an override from an explanation of its key, pattern or network.
func (c *Change) Learn(x *api.Explanation) {
	c.Ban, c.Applies = x.Ban, overrides.Current(x, c.ID)
	c.Day = x.BillingDay
	if c.Applies != nil && c.Applies.ID() == c.ID {
		c.Old = c.Applies
	}
}

// Compare completes a write from the explanations before and after it.
func (c *Change) Compare(before, after *api.Explanation) {
	if c.ID.Action == api.ActionBan {
		c.Old, c.Stored = overrides.Applying(before, c.ID), cmp.Or(overrides.Applying(after, c.ID), c.Stored)
		return
	}
	c.Learn(before)
	c.Ban = after.Ban // the same edit may have lifted one
	if stored := overrides.Current(after, c.ID); stored != nil && stored.ID() == c.ID {
		c.Stored = stored
	}
}

// Removal returns the change that removes an override, from an explanation before it. ok is false for a ban, or if
// there is no such override.
func Removal(id api.OverrideID, x *api.Explanation) (c Change, ok bool) {
	c.ID = id
	c.Learn(x)
	if c.Old == nil {
		return c, false
	}
	stacks := overrides.Stacks(x)
	if wider := slices.Index(stacks, c.Old) + 1; c.Old.Then == nil && wider < len(stacks) {
		c.Old.Then = stacks[wider]
	}
	return c, true
}

// lostLayers returns the layers that a change ends. The response to a write lists them.
func (c Change) lostLayers() (lost []*api.Override) {
	if c.Stored != nil && c.Stored.Replaced != nil {
		for i := range c.Stored.Replaced {
			lost = append(lost, &c.Stored.Replaced[i])
		}
		return lost
	}
	return overrides.Lost(c.Old, overrides.Of(cmp.Or(c.Stored, c.New)))
}

// endedTerms returns the layers with terms that a write is about to end.
func (c Change) endedTerms() []*api.Override {
	if c.isApplied || c.New == nil || c.Applies == nil || c.Applies.ID() != c.ID {
		return nil
	}
	return overrides.EndedTerms(c.Applies, c.New)
}
