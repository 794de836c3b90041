package catalogfsm

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/snapshot"
)

// LoadSnapshot replaces the state with a snapshot. If it fails, the state is unchanged.
func (m *Machine) LoadSnapshot(r io.Reader) error {
	h, v, err := readSnapshot(r)
	if err != nil {
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.view.Store(v)
	m.stamp, m.index, m.broken = h.TimeNS, h.Index, nil
	return nil
}

// readSnapshot decodes a snapshot, and checks that its records are in order.
func readSnapshot(r io.Reader) (h snapshot.Header, v *View, err error) {
	in, err := snapshot.NewReader(r)
	if err != nil {
		return h, nil, err
	}
	h = in.Header()
	if err := h.Check(snapshot.Header{Kind: snapshot.KindCatalog, Version: uint16(header.Newest)}); err != nil {
		return h, nil, err
	}
	var p loadedPolicy // the policy being read
	var token Token    // the previous token
	for {
		typ, payload, err := in.Next()
		switch {
		case err == io.EOF && v != nil:
			v.addLoaded(&p)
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
		case typ == recChunk && v != nil && p.doc.Name == "":
			v.restoring.chunks = append(v.restoring.chunks, bytes.Clone(payload))
		case typ == recPolicy && v != nil:
			v.addLoaded(&p)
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
	if err := decodeStrict(payload, &head); err != nil {
		return nil, err
	}
	if head.Index > index {
		return nil, fmt.Errorf("it changed at index %d, but it ends at %d", head.Index, index)
	}
	v := emptyView()
	v.ClusterID, v.Revision, v.Index = head.ClusterID, head.Revision, head.Index
	v.SlotMap, v.Auth, v.Settings.BucketMemory = head.SlotMap, head.Auth, head.BucketMemory
	v.Restored, v.restoring = head.Restored, pendingRestore{id: head.Restoring, expires: head.RestoreExpires}
	if e := head.Enforcement; e != nil {
		if !slices.Contains(enforcements, e.Enforcement) || e.Revision == 0 || e.Revision > head.Revision {
			return nil, fmt.Errorf("the enforcement %q at revision %d does not belong to revision %d",
				e.Enforcement, e.Revision, head.Revision)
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

// readToken adds a token to v. previous is the name of the token before it.
func (v *View) readToken(payload []byte, previous string) (t Token, err error) {
	if err := decodeStrict(payload, &t); err != nil {
		return t, err
	}
	if err := t.check(); err != nil {
		return t, err
	}
	if t.Name <= previous || v.Token([32]byte(t.Hash)) != nil || len(v.tokens) >= maxTokens {
		return t, fmt.Errorf("the token %s does not belong after %q", t.Name, previous)
	}
	v.tokens[[32]byte(t.Hash)] = &t
	return t, nil
}

// loadedPolicy collects the records of a policy.
type loadedPolicy struct {
	doc       api.Policy
	history   history
	overrides []*override
}

// readPolicy reads the first record of a policy. previous is the name of the policy before it.
func (v *View) readPolicy(payload []byte, previous string) (p loadedPolicy, err error) {
	if err := decodeStrict(payload, &p.doc); err != nil {
		return p, err
	}
	if err := policy.Supported(&p.doc); err != nil {
		return p, err
	}
	if p.doc.Name <= previous || p.doc.Revision == 0 || p.doc.Revision > v.Revision {
		return p, fmt.Errorf("policy %s at revision %d does not belong after %q at revision %d",
			p.doc.Name, p.doc.Revision, previous, v.Revision)
	}
	return p, nil
}

func (p *loadedPolicy) readRevision(payload []byte) error {
	r := new(api.PolicyRevision)
	if err := decodeStrict(payload, r); err != nil {
		return err
	}
	list := &p.history.overrides
	if r.Document != nil {
		list = &p.history.documents
	}
	previous := uint64(0)
	if n := len(*list); n > 0 {
		previous = (*list)[n-1].Revision
	}
	badRevision := r.Revision <= previous || r.Revision > p.doc.Revision
	misplaced := len(p.overrides) > 0 || r.Document != nil && len(p.history.overrides) > 0
	wrongDocument := r.Document != nil && (r.Document.Name != p.doc.Name || r.Document.Revision != r.Revision)
	if badRevision || misplaced || wrongDocument || len(*list) >= maxRevisions {
		return fmt.Errorf("a change of policy %s at revision %d does not belong after %d", p.doc.Name, r.Revision, previous)
	}
	*list = append(*list, r)
	return nil
}

func (p *loadedPolicy) readOverride(payload []byte) error {
	var s storedOverride
	if err := decodeStrict(payload, &s); err != nil {
		return err
	}
	if err := policy.SupportedOverride(&s.Override); err != nil {
		return err
	}
	previous := ""
	if n := len(p.overrides); n > 0 {
		previous = p.overrides[n-1].doc.Key
	}
	badRevision := s.Revision == 0 || s.Revision > p.doc.Revision
	if badRevision || s.Key <= previous || len(p.overrides) >= maxOverrides || s.ExpiresInMS != 0 {
		return fmt.Errorf("the override of %q in policy %s does not belong after %q", s.Key, p.doc.Name, previous)
	}
	p.overrides = append(p.overrides, &override{doc: s.Override, expires: s.Expires})
	return nil
}

// addLoaded adds p to v, unless no policy has been read yet.
func (v *View) addLoaded(p *loadedPolicy) {
	if p.doc.Name == "" {
		return
	}
	v.overrideCount += len(p.overrides)
	v.Policies[p.doc.Name] = v.resolve(p.doc, noOverrides.with(p.overrides...), p.history)
}
