package warnings

import (
	"cmp"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/layers"
)

// Change is an override or a ban that is created (Old is nil), removed (New is nil) or replaced.
type Change struct {
	ID       api.OverrideID
	Old, New *api.Override

	// These may be unknown.
	Applies *api.Override // to its keys so far; it may be that of a wider pattern or network
	Stored  *api.Override // the response to a single write
	Day     int64         // on which the key's months have started so far; 0 for the policy's day
	Ban     *api.Override // that covers New
	Served  []string      // the overrides that undercut New, if it is a deny
}

// Learn completes the change of an override from an explanation of its key, pattern or network.
func (c *Change) Learn(x *api.Explanation) {
	c.Ban, c.Applies = x.Ban, layers.Current(x, c.ID)
	c.Day = cmp.Or(x.BillingDay, layers.BillingDay(layers.Base(x))) // older nodes lack the field
	if c.Applies != nil && c.Applies.ID() == c.ID {
		c.Old = c.Applies
	}
}

// lostLayers returns the layers that a change ends. From format 5 on, the response to a write lists them.
func (c Change) lostLayers() (lost []*api.Override) {
	if c.Stored != nil && c.Stored.Replaced != nil {
		for i := range c.Stored.Replaced {
			lost = append(lost, &c.Stored.Replaced[i])
		}
		return lost
	}
	return layers.Lost(c.Old, layers.Of(cmp.Or(c.Stored, c.New)))
}

// endedTerms returns the layers with terms that a write is about to end.
func (c Change) endedTerms() []*api.Override {
	if c.New == nil || c.Applies == nil || c.Applies.ID() != c.ID {
		return nil
	}
	return layers.EndedTerms(c.Applies, c.New)
}
