package catalogfsm

import (
	"bytes"
	"io"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/snapshot"
)

// A restore replaces the policies and all buckets. Its id is the revision of the catalog at which it began.
// The catalog and the shards load its data next to their own; see package fsm. Then [FinishRestore]
// switches the cluster to it: each shard replaces its buckets when its leader sees the new
// [View.Restored]. A restore that doesn't finish has no effect.

// restoreTimeout is how long a restore may take: 1 hour of cluster time, in nanoseconds.
const restoreTimeout = 3600 * 1_000_000_000

// restoring is the restore in progress.
type restoring struct {
	id      uint64 // 0 if there is none
	expires uint64 // cluster time
	parts   [][]byte
}

// ErrRestoreEnded is the error for a restore that is no longer in progress.
var ErrRestoreEnded = api.NewProblem(api.Conflict, "this restore was stopped, because another one began or it took more than an hour; nothing was changed")

// ErrInUse is the error for a restore that would replace something without [FinishRestore.Replace].
var ErrInUse = api.NewProblem(api.Conflict, "the cluster has policies or buckets already, so nothing was changed; to replace all of them, use --force")

// BeginRestore begins a restore, in place of an earlier one. The result has its id as the revision.
type BeginRestore struct{}

func (*BeginRestore) check() error { return nil }

func (*BeginRestore) apply(v *View, now uint64) (*Result, error) {
	v.restoring = restoring{id: v.Revision, expires: now + restoreTimeout}
	return &Result{}, nil
}

// LoadRestore adds a part of the snapshot of the other catalog. A part may be sent twice.
type LoadRestore struct {
	ID     uint64 `json:"id"`
	Number int    `json:"number"` // from 0
	Data   []byte `json:"data"`
}

func (*LoadRestore) check() error { return nil }

func (cmd *LoadRestore) apply(v *View, _ uint64) (*Result, error) {
	switch n := len(v.restoring.parts); {
	case cmd.ID != v.restoring.id || cmd.Number > n:
		return &Result{Err: ErrRestoreEnded}, nil
	case cmd.Number < n:
		return &Result{Unchanged: true}, nil
	}
	v.restoring.parts = append(slices.Clip(v.restoring.parts), cmd.Data)
	return &Result{}, nil
}

// FinishRestore replaces all policies, with their overrides and history. Each gets a new revision, higher
// than those of both clusters. Tokens, auth, the enforcement and settings of the cluster, and its members
// stay.
type FinishRestore struct {
	ID      uint64 `json:"id"`
	Replace bool   `json:"replace,omitempty"` // also if there are policies
	Note
}

func (cmd *FinishRestore) check() error { return cmd.Note.check() }

func (cmd *FinishRestore) apply(v *View, now uint64) (*Result, error) {
	switch {
	case cmd.ID == v.Restored:
		return &Result{Unchanged: true}, nil
	case cmd.ID != v.restoring.id:
		return &Result{Err: ErrRestoreEnded}, nil
	case len(v.Policies) > 0 && !cmd.Replace:
		return &Result{Err: ErrInUse}, nil
	}
	var parts []io.Reader
	for _, p := range v.restoring.parts {
		parts = append(parts, bytes.NewReader(p))
	}
	h, saved, err := read(io.MultiReader(parts...))
	if err != nil {
		return &Result{Err: api.NewProblem(api.InvalidRequest, "the catalog of the snapshot is damaged; nothing was changed: %v", err)}, nil
	}
	v.Revision = max(v.Revision, saved.Revision+1)
	v.Restored, v.restoring = cmd.ID, restoring{}
	v.Policies, v.overrides = map[string]*Policy{}, 0
	for _, p := range saved.Policies { // order-free: each on its own
		doc := p.Doc
		doc.Revision = v.Revision
		v.set(doc, newOverrides(restoredOverrides(p, h, now)), p.history.with(&api.PolicyRevision{
			Revision: v.Revision, Change: api.PolicyRestored, TimeNS: now, At: cmd.At, Author: cmd.Author, Reason: cmd.Reason, Document: &doc,
		}))
	}
	return &Result{}, nil
}

// restoredOverrides returns the overrides of a policy from a snapshot with the header h. They last as long
// as they still did then.
func restoredOverrides(p *Policy, h snapshot.Header, now uint64) (list []*override) {
	for _, old := range p.overridesOrEmpty().list() {
		o := &override{doc: old.doc, expires: old.expires}
		if o.expires != 0 {
			o.expires = now + max(old.expires, h.TimeNS) - h.TimeNS
		}
		list = append(list, o)
	}
	return list
}

// expireRestore ends a restore that has taken too long.
func (v *View) expireRestore(now uint64) {
	if v.restoring.id != 0 && v.restoring.expires <= now {
		v.restoring = restoring{}
	}
}

// Restoring returns the id of the restore in progress, or 0.
func (v *View) Restoring() uint64 { return v.restoring.id }
