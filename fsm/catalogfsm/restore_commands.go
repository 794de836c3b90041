package catalogfsm

import (
	"bytes"
	"io"
	"math"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// restoreTimeout is how long a restore may take: 1 hour of cluster time, in nanoseconds.
const restoreTimeout = 3600 * 1_000_000_000

// pendingRestore is a restore that has begun but not finished.
type pendingRestore struct {
	id      uint64 // 0 if there is none
	expires uint64 // cluster time
	chunks  [][]byte
}

// ErrRestoreAbandoned is the error for a restore that is no longer in progress.
var ErrRestoreAbandoned = api.NewProblem(api.Conflict,
	"this restore was canceled, gave way to a split or another restore, or took more than an hour; nothing was changed")

// ErrNotEmpty is the error for a restore that would replace something without [FinishRestore.Replace].
var ErrNotEmpty = api.NewProblem(api.Conflict,
	"the cluster already has policies or buckets, so nothing was changed; to replace all of them, use --force")

// BeginRestore starts a restore and abandons any unfinished one. [Result.Revision] is the new restore's id.
//
// A restore replaces the policies and all buckets. The catalog and the shards first stage the backup's data
// alongside their live state; see package fsm. Then [FinishRestore] switches the cluster to it: each shard
// replaces its buckets when its leader sees the new [View.LastRestoreID]. A restore that doesn't finish has no effect.
//
// Splits that are not committed wait for the restore's end.
type BeginRestore struct{}

func (*BeginRestore) apply(v *View, now uint64) *Result {
	if v.SplitCommitted() {
		return rejected(api.Conflict, "shards are being split, so nothing was restored; try again when that is done")
	}
	v.pendingRestore = pendingRestore{id: v.Revision, expires: now + restoreTimeout}
	return &Result{}
}

// AddRestoreChunk stages one chunk of the backup's catalog snapshot. Sending a chunk twice is harmless.
type AddRestoreChunk struct {
	ID     uint64 `json:"id"`
	Number int    `json:"number"` // from 0
	Data   []byte `json:"data"`
}

func (cmd *AddRestoreChunk) apply(v *View, _ uint64) *Result {
	switch n := len(v.pendingRestore.chunks); {
	case cmd.ID != v.pendingRestore.id || cmd.Number > n:
		return &Result{Err: ErrRestoreAbandoned}
	case cmd.Number < n:
		return &Result{Unchanged: true}
	}
	v.pendingRestore.chunks = append(slices.Clip(v.pendingRestore.chunks), cmd.Data)
	return &Result{}
}

// FinishRestore replaces all policies, with their overrides and history. Each policy gets a revision higher
// than any in this cluster or in the backup. The cluster keeps its tokens, auth, enforcement, settings and
// members, except for [View.TokensRevokedBy] the backup. With Tokens, it also gets the backup's tokens.
type FinishRestore struct {
	ID      uint64 `json:"id"`
	Replace bool   `json:"replace,omitempty"` // proceed even if the cluster has policies
	Note

	Tokens *RestoreTokens `json:"tokens,omitempty"` // needs format 3
}

func (cmd *FinishRestore) apply(v *View, now uint64) *Result {
	switch {
	case cmd.ID == v.LastRestoreID:
		return &Result{Unchanged: true}
	case cmd.ID != v.pendingRestore.id:
		return &Result{Err: ErrRestoreAbandoned}
	case v.PolicyCount() > 0 && !cmd.Replace:
		return &Result{Err: ErrNotEmpty}
	}
	var chunks []io.Reader
	for _, p := range v.pendingRestore.chunks {
		chunks = append(chunks, bytes.NewReader(p))
	}
	h, saved, err := readSnapshot(io.MultiReader(chunks...))
	if err != nil {
		return rejected(api.InvalidRequest, "the catalog of the snapshot is damaged; nothing was changed: %v", err)
	}
	if formats.RevokedTokens.In(v.Format) {
		v.adoptRevocations(saved)
	}
	if cmd.Tokens != nil {
		if problem := cmd.Tokens.add(v, saved, h.TimeNS, now); problem != nil {
			return &Result{Err: problem}
		}
	}
	v.Revision = max(v.Revision, saved.Revision+1)
	v.LastRestoreID, v.pendingRestore = cmd.ID, pendingRestore{}
	v.policies, v.expiring, v.overrideCount = sortedMap[Policy]{}, sortedMap[Policy]{}, 0
	if saved.clockOffset != 0 {
		v.clockOffset = unknownOffset
	}
	v.forgetEdits()
	for _, p := range saved.Policies() {
		doc := p.Doc
		doc.Revision = v.Revision
		e := restoredOverrides(p.upgraded(&doc, saved.Format, v.Format), h.TimeNS, now)
		v.storePolicy(doc, e, p.history.with(&api.PolicyRevision{
			Revision: v.Revision, Change: api.PolicyRestored, TimeNS: now, Document: &doc,
			At: cmd.At, Author: cmd.Author, Reason: cmd.Reason,
		}))
	}
	return &Result{}
}

// restoredOverrides returns the overrides of a policy from a catalog with the timestamp savedAt. Each keeps the
// lifetime that it had left at that point, so the caller of a restore first calls [Machine.PassTime].
func restoredOverrides(e exceptions, savedAt, now uint64) exceptions {
	var restored func(*override) *override
	restored = func(old *override) *override {
		if old.nextExpiry() == 0 {
			return old
		}
		o := *old
		if o.then = restored(old.then); old.expires != 0 {
			o.expires = now + max(old.expires, savedAt) - savedAt
		}
		return &o
	}
	var list []*override
	for _, o := range e.expired(math.MaxUint64) {
		list = append(list, restored(o))
	}
	return e.with(list)
}

// PendingRestoreID returns the id of the restore in progress, or 0.
func (v *View) PendingRestoreID() uint64 { return v.pendingRestore.id }
