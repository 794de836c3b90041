package oracle

import (
	"slices"

	"github.com/rlstore/rlstore/api"
)

// history is what the catalog remembers of a policy's changes.
type history struct {
	edited  uint64   // revision of its document
	changes []change // of its overrides: the last keptChanges, oldest first
}

// keptChanges is how many changes conditions can see. The older manual changes that format 11 keeps are only listed.
const keptChanges = 20

// change is a change of a policy's overrides.
type change struct {
	revision uint64
	removed  api.OverrideID
	expiry   bool // the catalog doesn't remember whose
}

func (h *history) add(c change) {
	h.changes = append(h.changes, c)
	h.changes = h.changes[max(0, len(h.changes)-keptChanges):]
}

// onlyOthersChanged reports whether a command may go ahead although its policy has a newer revision than it expects.
func (c *Catalog) onlyOthersChanged(doc *api.Policy, b *catalogBody) bool {
	if !b.IgnoreOthers && !b.OnlyTarget || doc == nil || *b.IfMatch > doc.Revision {
		return false
	}
	h, key, since := c.histories[doc.Name], b.target(), *b.IfMatch
	if b.OnlyTarget && key.Key == "" {
		return b.Policy.Name != "" && h.edited <= since
	}
	if h.edited > since && !b.OnlyTarget {
		return false
	}
	if revision := c.overrides[doc.Name].revisionOf(key); revision != 0 {
		return revision <= since
	}
	newer := slices.DeleteFunc(slices.Clone(h.changes), func(c change) bool { return c.revision <= since })
	return b.OnlyTarget || len(newer) < keptChanges &&
		!slices.ContainsFunc(newer, func(c change) bool { return c.expiry || c.removed == key })
}
