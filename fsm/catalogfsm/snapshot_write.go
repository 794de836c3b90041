package catalogfsm

import (
	"bytes"
	"encoding/json"
	"errors"
	"io"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire/formats"
	"github.com/rlstore/rlstore/snapshot"
)

// A snapshot of the catalog uses the snapshot package's file format. Equal catalogs
// have equal snapshots. These are the record types; all but 6, 8, 9 and 10 are JSON:
//
//	1 storedHead, once
//	5 Token, for each token, sorted by name
//	9 from format 4 on, for each revoked token, oldest first: its hash
//	11 from format 5 on: pastPools, sorted by policy
//	6 for each chunk of the restore in progress: its bytes
//	2 api.Policy, for each policy, sorted by name; each is followed by
//	12 from format 11 on, if it is older than that: the list of its [exceptions.oldNames]
//	3 api.PolicyRevision, for its history: first the documents, then the changes
//	  of overrides as overrideChange, oldest first
//	4 in formats 1 to 3: storedOverride, for each override, sorted by sortKeyOf
//	7, 8 and 10 take the place of 4 from format 4 on; see snapshot_overrides.go
const (
	recHead     = 1
	recPolicy   = 2
	recRevision = 3
	recOverride = 4
	recToken    = 5
	recChunk    = 6

	recTerms          = 7
	recPackedOverride = 8
	recRevoked        = 9
	recCovered        = 10
	recPastPools      = 11
	recOldNames       = 12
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

	// From format 4 on.
	ReplicationFactor string    `json:"replication_factor,omitempty"`
	Placement         Placement `json:"placement,omitzero"`
	Splits            []Split   `json:"splits,omitempty"`
	WebhookURL        string    `json:"webhook_url,omitempty"`

	// From format 5 on.
	Secret         []byte     `json:"secret,omitempty"`
	SplitCommitted bool       `json:"split_committed,omitempty"`
	SizedFor       [][]string `json:"sized_for,omitempty"`

	// From format 6 on.
	AutoRepair  string `json:"auto_repair,omitempty"`
	Repair      Repair `json:"repair,omitzero"`
	CreatedAt   int64  `json:"created_at,omitempty"`
	ClockOffset int64  `json:"clock_offset,omitempty"`
}

// Capture is the catalog as of one entry. Apply may run at the same time.
type Capture struct {
	view             *View
	timestamp, index uint64
}

// Capture returns the current state.
func (m *Machine) Capture() *Capture {
	m.mu.Lock()
	defer m.mu.Unlock()
	return &Capture{m.view.Load(), m.timestamp, m.index}
}

// ForBackup removes unfinished restores, and all that concerns tokens. now is the cluster time at which the backup
// counts as saved: the last entry's timestamp doesn't tell how long things have left. Call it before
// [Capture.WriteTo]. It returns c.
func (c *Capture) ForBackup(now uint64) *Capture {
	v := c.ForBackupWithTokens(now).view
	v.tokens, v.revoked = nil, nil
	return c
}

// ForBackupWithTokens is like [Capture.ForBackup], but keeps the tokens, and which ones were revoked.
func (c *Capture) ForBackupWithTokens(now uint64) *Capture {
	v := *c.view
	v.pendingRestore, v.pastPools = pendingRestore{}, sortedMap[pastPools]{}
	v.Settings.WebhookURL = "" // it may have a password, and a restore ignores the settings
	c.view, c.timestamp = &v, now
	return c
}

// WriteTo writes the snapshot, and returns its size.
func (c *Capture) WriteTo(out io.Writer) (int64, error) {
	w := &snapshotWriter{format: c.view.Format, termsNumbers: map[terms]uint64{}}
	w.Writer = snapshot.NewWriter(out, snapshot.Header{
		Kind: snapshot.KindCatalog, Version: uint16(c.view.Format), Index: c.index, TimeNS: c.timestamp,
	})
	v := c.view
	head := storedHead{
		ClusterID: v.ClusterID, Revision: v.Revision, Index: v.Index, SlotMap: v.SlotMap, Removed: v.RemovedMembers,
		Auth: v.AuthEnabled, BucketMemory: v.Settings.BucketMemory,
		Restored: v.LastRestoreID, Restoring: v.pendingRestore.id, RestoreExpires: v.pendingRestore.expires,
		ReplicationFactor: v.Settings.ReplicationFactor, Placement: v.Placement, Splits: v.Splits,
		WebhookURL: v.Settings.WebhookURL, Secret: v.secret, SplitCommitted: v.splitCommitted, SizedFor: v.sizedFor,
		AutoRepair: v.Settings.AutoRepair, Repair: v.Repair, CreatedAt: v.CreatedAt, ClockOffset: v.clockOffset,
	}
	if v.Enforcement.Revision != 0 {
		head.Enforcement = &v.Enforcement
	}
	w.writeJSON(recHead, head)
	for _, t := range v.tokenList() {
		w.writeJSON(recToken, t)
	}
	for _, hash := range v.revoked {
		_ = w.Record(recRevoked, hash[:])
	}
	for _, past := range v.pastPools.from("") {
		w.writeJSON(recPastPools, past)
	}
	for _, chunk := range v.pendingRestore.chunks {
		_ = w.Record(recChunk, chunk)
	}
	for _, p := range v.Policies() {
		w.writeJSON(recPolicy, p.Doc)
		if p.oldNames != nil {
			w.writeJSON(recOldNames, p.oldNames)
		}
		for _, r := range p.history.documents {
			w.writeJSON(recRevision, r)
		}
		for _, c := range p.history.overrides {
			w.writeJSON(recRevision, c)
		}
		for _, t := range [...]*overrideTable{p.overrides, p.bans} {
			for _, o := range t.all.from("") {
				w.writeOverride(o)
			}
		}
	}
	if w.jsonErr != nil {
		return w.Size(), w.jsonErr
	}
	err := w.Close()
	return w.Size(), err
}

// snapshotWriter writes the records of a snapshot.
type snapshotWriter struct {
	*snapshot.Writer
	format       uint8
	termsNumbers map[terms]uint64 // of those written so far
	buf          []byte
	jsonErr      error
}

func (w *snapshotWriter) writeJSON(typ uint8, v any) {
	b, err := json.Marshal(v)
	if !formats.ClosedLimits.In(w.format) { // those formats leave out a plan's rate of 0
		b = bytes.ReplaceAll(b, []byte(`,"rate":0}`), []byte(`}`))
	}
	w.jsonErr = errors.Join(w.jsonErr, err)
	_ = w.Record(typ, b) // Close returns its error
}

// Release frees memory. The capture must not be used afterwards.
func (c *Capture) Release() { c.view = nil }
