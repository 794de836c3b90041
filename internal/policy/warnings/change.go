package warnings

import (
	"cmp"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/overrides"
)

// Change is an override or a ban that is created (Old is nil), removed (New is nil) or replaced.
type Change struct {
	ID       api.OverrideID
	Old, New *api.Override

	// These may be unknown.
	Stored *api.Override // what has been stored for it, with the layers beneath
	Day    int64         // on which the key's months have started so far; 0 for the policy's day
	Ban    *api.Override // that covers New
	Served []string      // the overrides that undercut New, if it is a deny
}

// Learn completes the change of an override from an explanation of its key, pattern or network.
func (c *Change) Learn(x *api.Explanation) {
	c.Ban, c.Day = x.Ban, x.BillingDay
	if stack := overrides.Current(x, c.ID); stack != nil && stack.ID() == c.ID {
		c.Old = stack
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
		stored.Replaced = c.Stored.Replaced
		c.Stored = stored
	}
}
