package catalogfsm

import (
	"bytes"
	"cmp"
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
	m.timestamp, m.index = h.TimeNS, h.Index
	return nil
}

// readSnapshot decodes a snapshot. Checksums catch damage, but a backup can be forged or come from a newer
// version. So readSnapshot also rejects policies, overrides and tokens that no command could have stored.
func readSnapshot(r io.Reader) (snapshot.Header, *View, error) {
	in, err := snapshot.NewReader(r)
	if err != nil {
		return snapshot.Header{}, nil, err
	}
	h := in.Header()
	if err := h.Check(snapshot.Header{Kind: snapshot.KindCatalog, Version: uint16(header.Newest)}); err != nil {
		return h, nil, err
	}
	var sr snapshotReader
	if err := in.Each(sr.readRecord); err != nil {
		return h, nil, err
	}
	v := sr.view
	if v == nil {
		return h, nil, errors.New("the catalog's snapshot is empty")
	}
	v.Format = uint8(h.Version)
	if err := checkSecret(v.secret, v.Format); err != nil {
		return h, nil, err
	}
	for _, p := range sr.policies {
		e := noExceptions.with(slices.Concat(p.overrides, p.bans))
		e.oldNames = p.oldNames
		if e.overrides.checkPlans(&p.doc) != nil {
			return h, nil, fmt.Errorf("an override of policy %s has an unknown plan", p.doc.Name)
		}
		v.setPolicy(v.resolve(p.doc, e, p.history))
	}
	v.forgetEdits()
	return h, v, nil
}

// snapshotReader collects the records of a snapshot.
type snapshotReader struct {
	view     *View // without its policies; nil before the first record
	policies []*loadedPolicy
	terms    []terms // by number
}

// loadedPolicy collects the records of a policy.
type loadedPolicy struct {
	doc       api.Policy
	history   history
	overrides []*override
	bans      []*override
	oldNames  []string
}

func (sr *snapshotReader) readRecord(typ uint8, payload []byte) error {
	if (typ == recHead) != (sr.view == nil) {
		return errors.New("the head must be the first record")
	}
	switch typ {
	case recHead:
		return sr.readHead(payload)
	case recToken:
		t := new(Token)
		if err := cmp.Or(decodeStrict(payload, t), t.check()); err != nil {
			return err
		}
		sr.view.tokens[[32]byte(t.Hash)] = t
		return nil
	case recRevoked:
		if len(payload) != 32 {
			return errors.New("a revoked token needs a SHA-256 hash")
		}
		sr.view.revoked = append(sr.view.revoked, [32]byte(payload))
		return nil
	case recPastPools:
		past := new(pastPools)
		err := decodeStrict(payload, past)
		sr.view.setPastPools(past)
		return err
	case recChunk:
		sr.view.pendingRestore.chunks = append(sr.view.pendingRestore.chunks, bytes.Clone(payload))
		return nil
	case recTerms:
		return sr.readTerms(payload)
	case recPolicy:
		p := new(loadedPolicy)
		sr.policies = append(sr.policies, p)
		return cmp.Or(decodeStrict(payload, &p.doc), policy.CheckSupported(&p.doc))
	}
	if len(sr.policies) == 0 {
		return errors.New("it doesn't follow a policy")
	}
	return sr.readPartOf(sr.policies[len(sr.policies)-1], typ, payload)
}

func (sr *snapshotReader) readHead(payload []byte) (err error) {
	v := emptyView()
	head := storedHead{Enforcement: &v.Enforcement}
	if err := decodeStrict(payload, &head); err != nil {
		return err
	}
	v.ClusterID = head.ClusterID
	v.Revision, v.Index = head.Revision, head.Index
	v.RemovedMembers = head.Removed
	v.SlotMap, v.AuthEnabled, v.Settings.BucketMemory = head.SlotMap, head.Auth, head.BucketMemory
	v.Settings.ReplicationFactor, v.Placement, v.Splits = head.ReplicationFactor, head.Placement, head.Splits
	v.Settings.WebhookURL, v.secret = head.WebhookURL, head.Secret
	v.splitCommitted, v.sizedFor = head.SplitCommitted && len(v.Splits) > 0, head.SizedFor
	v.Settings.AutoRepair, v.Repair, v.CreatedAt, v.clockOffset = head.AutoRepair, head.Repair, head.CreatedAt, head.ClockOffset
	v.LastRestoreID, v.pendingRestore = head.Restored, pendingRestore{id: head.Restoring, expires: head.RestoreExpires}
	if v.SlotMap.Version != 0 {
		v.routes, err = v.SlotMap.Table()
	}
	sr.view = v
	return cmp.Or(err, checkEnforcement(v.Enforcement.Enforcement))
}

func (sr *snapshotReader) readPartOf(p *loadedPolicy, typ uint8, payload []byte) error {
	switch typ {
	case recRevision:
		c := overrideChange{PolicyRevision: new(api.PolicyRevision)}
		err := decodeStrict(payload, &c)
		if c.Document != nil {
			p.history = p.history.with(c.PolicyRevision)
		} else {
			p.history = p.history.withOverrideChange(c)
		}
		return err
	case recOldNames:
		return decodeStrict(payload, &p.oldNames)
	case recOverride:
		return p.addOverride(readStoredOverride(payload))
	case recPackedOverride:
		return p.addOverride(sr.readPackedOverride(payload))
	case recCovered:
		return p.addCovered(sr.readPackedOverride(payload))
	}
	return errors.New("the type is unknown")
}

func (p *loadedPolicy) addOverride(o *override, err error) error {
	if err != nil {
		return err
	}
	list := &p.overrides
	if o.isBan() {
		list = &p.bans
	}
	if n := len(*list); n > 0 && o.sortKey <= (*list)[n-1].sortKey {
		return errors.New("the overrides are repeated or out of order")
	}
	*list = append(*list, o)
	return nil
}

func (p *loadedPolicy) addCovered(o *override, err error) error {
	if err != nil {
		return err
	}
	var last *override
	list := p.overrides
	if o.isBan() {
		list = p.bans
	}
	fits := len(list) > 0
	if fits {
		for last = range list[len(list)-1].layers() {
			fits = fits && last.sortKey == o.sortKey && last.mayLieOn(o)
		}
	}
	if !fits {
		return errors.New("it doesn't follow an override of its key that can cover it")
	}
	last.then = o
	return nil
}
