package catalogfsm

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/policy"
	"github.com/rlstore/rlstore/snapshot"
)

// A snapshot of the catalog uses the snapshot package's file format. Equal catalogs
// have equal snapshots. All records but 6 are JSON:
//
//	1 storedHead, once
//	5 Token, for each token, sorted by name
//	6 for each part of the restore in progress: its bytes
//	2 api.Policy, for each policy, sorted by name; each is followed by
//	3 api.PolicyRevision, for its history: first the documents, then the changes
//	  of overrides, oldest first
//	4 storedOverride, for each override, sorted by key
const (
	recHead   = 1
	recPolicy = 2

	recRevision = 3
	recOverride = 4

	recToken = 5
	recPart  = 6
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
	view        *View
	last, index uint64
	broken      error
}

// Capture returns the current state.
func (m *Machine) Capture() *Capture {
	m.mu.Lock()
	defer m.mu.Unlock()
	return &Capture{m.view.Load(), m.last, m.index, m.broken}
}

// ForArchive removes tokens and unfinished restores, which an archive must not contain. Call it before [Capture.WriteTo]. It
// returns c.
func (c *Capture) ForArchive() *Capture {
	v := *c.view
	v.tokens, v.restoring = nil, restoring{}
	c.view = &v
	return c
}

// WriteTo writes the snapshot, and returns its size.
func (c *Capture) WriteTo(out io.Writer) (int64, error) {
	if c.broken != nil {
		return 0, c.broken
	}
	w := snapshot.NewWriter(out, snapshot.Header{
		Kind: snapshot.KindCatalog, Version: uint16(c.view.Format), Index: c.index, TimeNS: c.last,
	})
	var err error
	record := func(typ uint8, v any) {
		b, jsonErr := json.Marshal(v)
		err = errors.Join(err, jsonErr)
		_ = w.Record(typ, b) // Close returns its error
	}
	v := c.view
	head := storedHead{ClusterID: v.ClusterID, Revision: v.Revision, Index: v.Index, SlotMap: v.SlotMap, Removed: v.Removed, Auth: v.Auth, BucketMemory: v.Settings.BucketMemory,
		Restored: v.Restored, Restoring: v.restoring.id, RestoreExpires: v.restoring.expires}
	if v.Enforcement.Revision != 0 {
		head.Enforcement = &v.Enforcement
	}
	record(recHead, head)
	for _, t := range v.tokenList() {
		record(recToken, t)
	}
	for _, part := range v.restoring.parts {
		_ = w.Record(recPart, part)
	}
	for _, name := range slices.Sorted(maps.Keys(v.Policies)) {
		p := v.Policies[name]
		record(recPolicy, p.Doc)
		for _, r := range slices.Concat(p.history.documents, p.history.overrides) {
			record(recRevision, r)
		}
		for _, o := range p.overridesOrEmpty().list() {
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

// Restore replaces the state with that of a snapshot. If it fails, the old state stays.
func (m *Machine) Restore(r io.Reader) error {
	h, v, err := read(r)
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.view.Store(v)
	m.last, m.index, m.broken = h.TimeNS, h.Index, nil
	return nil
}

// NewCluster describes the cluster that is recovered from the files of an old one.
type NewCluster struct {
	ID       string
	Node     string // its only member, even if the old cluster had removed it
	Revision uint64 // the newest in any shard, which may be ahead of the catalog
	Auth     bool   // from node.json, because the catalog may have lost the entry that enabled it

	// These only apply if the whole catalog was lost.
	SlotMap  api.SlotMap
	Settings api.Settings
}

// ResetCluster turns a restored catalog into that of a new cluster. Call it before the catalog is used.
func (m *Machine) ResetCluster(c NewCluster) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	v := *m.view.Load()
	if v.SlotMap.Version == 0 {
		routes, err := c.SlotMap.Table()
		if err != nil {
			return err
		}
		v.SlotMap, v.routes, v.Settings = c.SlotMap, routes, c.Settings
	}
	v.ClusterID, v.Revision, v.Auth = c.ID, max(v.Revision, c.Revision), v.Auth || c.Auth
	v.Removed = slices.DeleteFunc(slices.Clone(v.Removed), func(id string) bool { return id == c.Node })
	m.view.Store(&v)
	return nil
}

func read(r io.Reader) (h snapshot.Header, v *View, err error) {
	in, err := snapshot.NewReader(r)
	if err != nil {
		return h, nil, err
	}
	h = in.Header()
	if err := h.Check(snapshot.Header{Kind: snapshot.KindCatalog, Version: uint16(header.Newest)}); err != nil {
		return h, nil, err
	}
	var p restoredPolicy // the current one
	var token Token      // the last one
	for {
		typ, payload, err := in.Next()
		switch {
		case err == io.EOF && v != nil:
			v.add(&p)
			v.Format = uint8(h.Version)
			return h, v, nil
		case err == io.EOF:
			return h, nil, errors.New("fsm: the catalog's snapshot is empty")
		case err != nil:
			return h, nil, err
		case typ == recHead && v == nil:
			v, err = readHead(payload, h.Index)
		case typ == recToken && v != nil && p.doc.Name == "":
			token, err = v.readToken(payload, token.Name)
		case typ == recPart && v != nil && p.doc.Name == "":
			v.restoring.parts = append(v.restoring.parts, bytes.Clone(payload))
		case typ == recPolicy && v != nil:
			v.add(&p)
			p, err = v.readPolicy(payload, p.doc.Name)
		case typ == recRevision && p.doc.Name != "":
			err = p.readRevision(payload)
		case typ == recOverride && p.doc.Name != "":
			err = p.readOverride(payload)
		default:
			err = fmt.Errorf("a record of type %d is in the wrong place", typ)
		}
		if err != nil {
			return h, nil, fmt.Errorf("fsm: the catalog's snapshot: %w", err)
		}
	}
}

func readHead(payload []byte, index uint64) (*View, error) {
	var head storedHead
	if err := strictJSON(payload, &head); err != nil {
		return nil, err
	}
	if head.Index > index {
		return nil, fmt.Errorf("it changed at index %d, but it ends at %d", head.Index, index)
	}
	v := &View{
		ClusterID: head.ClusterID, Revision: head.Revision, Index: head.Index,
		SlotMap: head.SlotMap, Policies: map[string]*Policy{}, tokens: map[[32]byte]*Token{},
		Enforcement: api.Enforcement{Enforcement: api.EnforcementEnforce}, Auth: head.Auth,
		Settings: api.Settings{BucketMemory: head.BucketMemory},
		Restored: head.Restored, restoring: restoring{id: head.Restoring, expires: head.RestoreExpires},
	}
	if e := head.Enforcement; e != nil {
		if !slices.Contains(Enforcements, e.Enforcement) || e.Revision == 0 || e.Revision > head.Revision {
			return nil, fmt.Errorf("the enforcement %q at revision %d does not belong to revision %d", e.Enforcement, e.Revision, head.Revision)
		}
		v.Enforcement = *e
	}
	for _, id := range head.Removed {
		if res, err := (&RemoveMember{id}).apply(v, 0); err != nil || res.Unchanged || len(head.Removed) > maxRemoved {
			return nil, fmt.Errorf("the removed node %q does not belong among %d", id, len(head.Removed))
		}
	}
	if v.SlotMap.Version != 0 {
		var err error
		if v.routes, err = v.SlotMap.Table(); err != nil {
			return nil, err
		}
	}
	return v, nil
}

// readToken adds a token to v. before is the name of the previous one.
func (v *View) readToken(payload []byte, before string) (t Token, err error) {
	if err := strictJSON(payload, &t); err != nil {
		return t, err
	}
	if err := t.check(); err != nil {
		return t, err
	}
	if t.Name <= before || v.Token([32]byte(t.Hash)) != nil || len(v.tokens) >= MaxTokens {
		return t, fmt.Errorf("the token %s does not belong after %q", t.Name, before)
	}
	v.tokens[[32]byte(t.Hash)] = &t
	return t, nil
}

// restoredPolicy collects the records of a policy.
type restoredPolicy struct {
	doc       api.Policy
	history   history
	overrides []*override
}

// readPolicy reads the first record of a policy. before is the name of the previous policy.
func (v *View) readPolicy(payload []byte, before string) (p restoredPolicy, err error) {
	if err := strictJSON(payload, &p.doc); err != nil {
		return p, err
	}
	if err := policy.Supported(&p.doc); err != nil {
		return p, err
	}
	if p.doc.Name <= before || p.doc.Revision == 0 || p.doc.Revision > v.Revision {
		return p, fmt.Errorf("policy %s at revision %d does not belong after %q at revision %d", p.doc.Name, p.doc.Revision, before, v.Revision)
	}
	return p, nil
}

func (p *restoredPolicy) readRevision(payload []byte) error {
	r := new(api.PolicyRevision)
	if err := strictJSON(payload, r); err != nil {
		return err
	}
	list := &p.history.overrides
	if r.Document != nil {
		list = &p.history.documents
	}
	before := uint64(0)
	if n := len(*list); n > 0 {
		before = (*list)[n-1].Revision
	}
	if r.Revision <= before || r.Revision > p.doc.Revision || len(*list) >= MaxRevisions || len(p.overrides) > 0 ||
		r.Document != nil && (len(p.history.overrides) > 0 || r.Document.Name != p.doc.Name || r.Document.Revision != r.Revision) {
		return fmt.Errorf("a change of policy %s at revision %d does not belong after %d", p.doc.Name, r.Revision, before)
	}
	*list = append(*list, r)
	return nil
}

func (p *restoredPolicy) readOverride(payload []byte) error {
	var s storedOverride
	if err := strictJSON(payload, &s); err != nil {
		return err
	}
	if err := policy.SupportedOverride(&s.Override); err != nil {
		return err
	}
	before := ""
	if n := len(p.overrides); n > 0 {
		before = p.overrides[n-1].doc.Key
	}
	if s.Key <= before || s.Revision == 0 || s.Revision > p.doc.Revision || len(p.overrides) >= MaxOverrides || s.ExpiresInMS != 0 {
		return fmt.Errorf("the override of %q in policy %s does not belong after that of %q", s.Key, p.doc.Name, before)
	}
	p.overrides = append(p.overrides, &override{doc: s.Override, expires: s.Expires})
	return nil
}

// add adds a restored policy to v, unless it is empty.
func (v *View) add(p *restoredPolicy) {
	if p.doc.Name == "" {
		return
	}
	v.overrides += len(p.overrides)
	v.Policies[p.doc.Name] = v.resolved(p.doc, newOverrides(p.overrides), p.history)
}
