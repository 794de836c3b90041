package catalogfsm

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
)

const (
	// maxRevisions bounds the documents in a policy's history, its latest override changes, and its manual ones.
	maxRevisions = 20
	// maxPastLimits caps the total number of limits in a policy's old documents, so a policy with many
	// limits keeps fewer revisions.
	maxPastLimits = 64
	// plansPerLimit is how many plans count as one limit there.
	plansPerLimit = 8
	// maxManualEdit is the most changes in an edit that counts as manual, and not as part of a list.
	maxManualEdit = 20
)

// Note records who made a change, when and why. It is purely informational.
type Note struct {
	Author string `json:"author,omitempty"`
	Reason string `json:"reason,omitempty"`
	At     string `json:"at,omitempty"` // wall clock of the node that proposed the command, RFC 3339
}

// history holds the latest revisions of a policy. It is immutable.
type history struct {
	documents []*api.PolicyRevision // oldest first; the last is the current one
	overrides []overrideChange      // oldest first; the last maxRevisions have no gaps
}

// overrideChange is a change of a policy's overrides, in its history.
type overrideChange struct {
	*api.PolicyRevision
	// IsBulk marks an expiry or a batch of a long list, from format 11 on. It never displaces a manual change.
	IsBulk bool `json:"bulk,omitempty"`
}

// withOverrideChange returns a copy of h with one more change of the overrides.
func (h history) withOverrideChange(c overrideChange) history {
	kept, manual := []overrideChange{}, 0
	for _, c := range slices.Backward(append(slices.Clip(h.overrides), c)) {
		if !c.IsBulk {
			manual++
		}
		if len(kept) < maxRevisions || !c.IsBulk && manual <= maxRevisions {
			kept = append(kept, c)
		}
	}
	slices.Reverse(kept)
	h.overrides = kept
	return h
}

// with returns a copy of h with one more document.
func (h history) with(r *api.PolicyRevision) history {
	docs := append(slices.Clone(h.documents), r)
	past := 0
	first := len(docs) - 1
	for first > 0 && len(docs)-first < maxRevisions {
		past += len(docs[first-1].Document.Limits) + len(docs[first-1].Document.Plans)/plansPerLimit
		if past > maxPastLimits {
			break
		}
		first--
	}
	h.documents = docs[first:]
	return h
}

// mayHaveRemoved reports whether an override may have been removed after a revision. It says so if h doesn't reach back
// that far.
func (h history) mayHaveRemoved(id api.OverrideID, since uint64) bool {
	if n := len(h.overrides); n >= maxRevisions && h.overrides[n-maxRevisions].Revision > since {
		return true
	}
	return slices.ContainsFunc(h.overrides, func(r overrideChange) bool {
		namesIt := r.Change == removalOf(id) && r.Override == id.Key && r.Network == id.Network
		return r.Revision > since && (namesIt || r.Removed > 0 || r.Expired > 0)
	})
}

// removalOf returns the name of the change that removes an override or a ban.
func removalOf(id api.OverrideID) string {
	if id.Action == api.ActionBan {
		return api.BanRemoved
	}
	return api.OverrideRemoved
}

// PoolMayHaveChanged reports whether the policy or its anonymous part may have gained or lost a pool since it was created.
// It says so if the history doesn't reach back that far.
func (p *Policy) PoolMayHaveChanged() bool {
	docs := p.history.documents
	differs := func(r *api.PolicyRevision) bool { return poolsOf(r.Document) != poolsOf(&p.Doc) }
	return len(docs) == 0 || docs[0].Change != api.PolicyCreated || slices.ContainsFunc(docs, differs)
}

// Revisions returns the retained changes, newest first.
func (p *Policy) Revisions() []api.PolicyRevision {
	list := []api.PolicyRevision{}
	for _, r := range p.history.documents {
		list = append(list, *r)
	}
	for _, c := range p.history.overrides {
		list = append(list, *c.PolicyRevision)
	}
	slices.SortFunc(list, func(a, b api.PolicyRevision) int { return cmp.Compare(b.Revision, a.Revision) })
	return list
}

// DocumentAt returns the document as of a revision, or nil if the policy never had that revision or if
// it is no longer kept.
func (p *Policy) DocumentAt(revision uint64) *api.Policy {
	found := false
	for _, r := range p.Revisions() {
		found = found || r.Revision == revision
		if found && r.Document != nil { // an override change has no document, so use the previous one
			return r.Document
		}
	}
	return nil
}
