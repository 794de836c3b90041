package warnings

import (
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
		c.Old = overrides.Applying(before, c.ID)
		c.setStored(overrides.Applying(after, c.ID))
		return
	}
	c.Learn(before)
	c.Ban = after.Ban // the same edit may have lifted one
	c.setStored(overrides.Current(after, c.ID))
}

// setStored replaces c.Stored by a stack, if that is of its target, and keeps the list of replaced layers.
func (c *Change) setStored(stack *api.Override) {
	if stack == nil || stack.ID() != c.ID {
		return
	}
	if c.Stored != nil {
		stack.Replaced = c.Stored.Replaced
	}
	c.Stored = stack
}
