package catalogfsm

import (
	"encoding/json"
	"errors"
	"io"
	"maps"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/snapshot"
)

// A snapshot of the catalog uses the snapshot package's file format. Equal catalogs
// have equal snapshots. These are the record types; all but 6 are JSON:
//
//	1 storedHead, once
//	5 Token, for each token, sorted by name
//	6 for each chunk of the restore in progress: its bytes
//	2 api.Policy, for each policy, sorted by name; each is followed by
//	3 api.PolicyRevision, for its history: first the documents, then the changes
//	  of overrides, oldest first
//	4 storedOverride, for each override, sorted by compareOverrides
const (
	recHead     = 1
	recPolicy   = 2
	recRevision = 3
	recOverride = 4
	recToken    = 5
	recChunk    = 6
)

type storedHead struct {
	ClusterID string      `json:"cluster_id"`
	Revision  uint64      `json:"revision"`
	Index     uint64      `json:"index"` // of the last change
	SlotMap   api.SlotMap `json:"slot_map"`
	Removed   []string    `json:"removed,omitempty"` // oldest first

	Enforcement *api.Enforcement `json:"enforcement,omitempty"` // nil if it was never changed
	Auth        bool             `json:"auth,omitempty"`

	BucketMemory api.Bytes `json:"bucket_memory,omitempty"`

	Restored       uint64 `json:"restored,omitempty"`
	Restoring      uint64 `json:"restoring,omitempty"`
	RestoreExpires uint64 `json:"restore_expires_ns,omitempty"`
}

// storedOverride is an override with the cluster time at which it expires.
type storedOverride struct {
	api.Override
	Expires uint64 `json:"expires_ns,omitempty"` // 0 if never
}

// Capture is the catalog as of one entry. Apply may run at the same time.
type Capture struct {
	view         *View
	stamp, index uint64
}

// Capture returns the current state.
func (m *Machine) Capture() *Capture {
	m.mu.Lock()
	defer m.mu.Unlock()
	return &Capture{m.view.Load(), m.stamp, m.index}
}

// ForBackup removes tokens and unfinished restores. Call it before
// [Capture.WriteTo]. It returns c.
func (c *Capture) ForBackup() *Capture {
	v := *c.view
	v.tokens, v.pendingRestore = nil, pendingRestore{}
	c.view = &v
	return c
}

// ForBackupWithTokens is like [Capture.ForBackup], but keeps the tokens. now is the catalog's cluster time. The
// last entry may be weeks old, so its stamp doesn't tell how long a token has left.
func (c *Capture) ForBackupWithTokens(now uint64) *Capture {
	tokens := c.view.tokens
	c.ForBackup().view.tokens, c.stamp = tokens, max(c.stamp, now)
	return c
}

// WriteTo writes the snapshot, and returns its size.
func (c *Capture) WriteTo(out io.Writer) (int64, error) {
	w := snapshot.NewWriter(out, snapshot.Header{
		Kind: snapshot.KindCatalog, Version: uint16(c.view.Format), Index: c.index, TimeNS: c.stamp,
	})
	var err error
	record := func(typ uint8, v any) {
		b, jsonErr := json.Marshal(v)
		err = errors.Join(err, jsonErr)
		_ = w.Record(typ, b) // Close returns its error
	}
	v := c.view
	head := storedHead{
		ClusterID: v.ClusterID, Revision: v.Revision, Index: v.Index, SlotMap: v.SlotMap, Removed: v.RemovedMembers,
		Auth: v.AuthEnabled, BucketMemory: v.Settings.BucketMemory,
		Restored: v.LastRestoreID, Restoring: v.pendingRestore.id, RestoreExpires: v.pendingRestore.expires,
	}
	if v.Enforcement.Revision != 0 {
		head.Enforcement = &v.Enforcement
	}
	record(recHead, head)
	for _, t := range v.tokenList() {
		record(recToken, t)
	}
	for _, chunk := range v.pendingRestore.chunks {
		_ = w.Record(recChunk, chunk)
	}
	for _, name := range slices.Sorted(maps.Keys(v.Policies)) {
		p := v.Policies[name]
		record(recPolicy, p.Doc)
		for _, r := range slices.Concat(p.history.documents, p.history.overrides) {
			record(recRevision, r)
		}
		for _, o := range p.overrides.list() {
			record(recOverride, storedOverride{o.doc, o.expires})
		}
	}
	if err == nil {
		err = w.Close()
	}
	return w.Size(), err
}

// Release frees memory. The capture must not be used afterwards.
func (c *Capture) Release() { c.view = nil }
