package catalogfsm

import (
	"cmp"
	"slices"

	"github.com/rlstore/rlstore/api"
)

const (
	// maxRevisions bounds both the documents and the override changes in a policy's history.
	maxRevisions = 20
	// maxPastLimits is how many limits the old documents of one policy may have together. So
	// fewer are kept if they are long.
	maxPastLimits = 64
)

// Note records who made a change, when and why. It is purely informational.
type Note struct {
	Author string `json:"author,omitempty"`
	Reason string `json:"reason,omitempty"`
	At     string `json:"at,omitempty"` // wall clock of the node that proposed the command, RFC 3339
}

func (n *Note) check() error {
	for _, f := range []struct{ what, text string }{{"author", n.Author}, {"reason", n.Reason}, {"time", n.At}} {
		if err := api.CheckNote(f.what, f.text); err != nil {
			return err
		}
	}
	return nil
}

// history holds the latest revisions of a policy. It is immutable.
type history struct {
	documents []*api.PolicyRevision // oldest first; the last is the current one
	overrides []*api.PolicyRevision // changes of the overrides, oldest first
}

// with returns a copy of h with one more change.
func (h history) with(r *api.PolicyRevision) history {
	if r.Document == nil {
		h.overrides = append(slices.Clone(h.overrides), r)
		h.overrides = h.overrides[max(0, len(h.overrides)-maxRevisions):]
		return h
	}
	docs := append(slices.Clone(h.documents), r)
	past, first := 0, len(docs)-1
	for first > 0 && len(docs)-first < maxRevisions {
		past += len(docs[first-1].Document.Limits)
		if past > maxPastLimits {
			break
		}
		first--
	}
	h.documents = docs[first:]
	return h
}

// list returns all changes, the newest first.
func (h history) list() []api.PolicyRevision {
	list := []api.PolicyRevision{}
	for _, r := range slices.Concat(h.documents, h.overrides) {
		list = append(list, *r)
	}
	slices.SortFunc(list, func(a, b api.PolicyRevision) int { return cmp.Compare(b.Revision, a.Revision) })
	return list
}

// at returns the document as of a revision, or nil if the policy never had that revision or if
// it is not kept any more.
func (h history) at(revision uint64) *api.Policy {
	if len(h.documents) == 0 || revision < h.documents[0].Revision {
		return nil
	}
	var doc *api.Policy
	known := false
	for _, r := range h.documents {
		if r.Revision <= revision {
			doc, known = r.Document, r.Revision == revision
		}
	}
	for _, r := range h.overrides {
		known = known || r.Revision == revision
	}
	if !known {
		return nil
	}
	return doc
}
