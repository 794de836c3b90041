package catalogfsm

import (
	"cmp"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"strings"
	"unicode/utf8"
	"unique"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire/codec"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// As JSON, a million overrides would take a quarter of a gigabyte. So from format 4 on, a snapshot has each distinct
// storedTerms once, just before the first override that uses it. They are numbered from 0. An override is:
//
//	string   key or pattern
//	string   network
//	uvarint  number of its terms
//	uvarint  ttl, expiry time, revision
//	string   author, reason, at
//	uvarint  until; u8 1 for a subscription. From format 6 on, and only if it has one of them
//
// What it covers follows in the same form, from the top down. So do the bans, after all overrides of their policy.

// storedTerms is [terms] in a snapshot.
type storedTerms struct {
	Limits []api.Limit `json:"limits,omitempty"`
	Action string      `json:"action,omitempty"`
	assignment

	// From format 11 on.
	Kind string `json:"kind,omitempty"`
	Cuts []cuts `json:"cuts,omitempty"` // for each limit of a boost
}

// storedOverride is an override in formats 1 to 3, with the cluster time at which it expires.
type storedOverride struct {
	api.Override
	Expires uint64 `json:"expires_ns,omitempty"` // 0 if never
}

func (w *snapshotWriter) writeOverride(o *override) {
	if !formats.ManyOverrides.In(w.format) {
		w.writeJSON(recOverride, storedOverride{o.document(), o.expires})
		return
	}
	w.writePacked(recPackedOverride, o)
	for layer := range o.then.layers() {
		w.writePacked(recCovered, layer)
	}
}

func (w *snapshotWriter) writePacked(typ uint8, o *override) {
	number, known := w.termsNumbers[o.terms]
	if !known {
		number = uint64(len(w.termsNumbers))
		w.termsNumbers[o.terms] = number
		w.writeJSON(recTerms, o.terms.expand())
	}
	id, note := o.id(), o.note.Value()
	b := codec.AppendString(codec.AppendString(w.buf[:0], id.Key), id.Network)
	for _, n := range [...]uint64{number, uint64(o.ttl), o.expires, o.revision} {
		b = binary.AppendUvarint(b, n)
	}
	w.buf = codec.AppendString(codec.AppendString(codec.AppendString(b, note.Author), note.Reason), note.At)
	if o.until != 0 || o.isSubscription {
		w.buf = append(binary.AppendUvarint(w.buf, uint64(o.until)), codec.FlagIf(o.isSubscription, 1))
	}
	_ = w.Record(typ, w.buf) // Close returns its error
}

func (sr *snapshotReader) readTerms(payload []byte) error {
	var t storedTerms
	err := decodeStrict(payload, &t)
	doc := &api.Override{
		Key: "*", Limits: t.Limits, Action: t.Action, Plan: t.Plan, StartsOn: t.StartsOn, FromFile: t.FromFile,
	}
	sr.terms = append(sr.terms, t.intern())
	if doc.Plan == "" && 0 <= doc.StartsOn && doc.StartsOn <= 31 { // the catalog has added it; see keepBillingDay
		doc.StartsOn = 0
	}
	return cmp.Or(err, policy.CheckOverrideSupported(doc), t.checkKind())
}

func (s storedTerms) checkKind() error {
	fits := false
	switch s.Kind {
	case "":
		fits = s.Limits == nil || policy.IsList(s.Limits)
	case api.KindPlan, api.KindTrial:
		fits = s.Plan != ""
	case api.KindContract, api.KindBoost:
		fits = s.Limits != nil
	}
	if !fits {
		return fmt.Errorf("the terms don't fit the kind %q", s.Kind)
	}
	return nil
}

func (sr *snapshotReader) readPackedOverride(payload []byte) (*override, error) {
	r := codec.NewReader(payload)
	id, number := api.OverrideID{Key: strings.Clone(r.Text()), Network: r.Text()}, r.Uvarint()
	o := &override{sortKey: sortKeyOf(id), ttl: api.Duration(r.Uvarint()), expires: r.Uvarint(), revision: r.Uvarint()}
	note := Note{Author: r.Text(), Reason: r.Text(), At: r.Text()}
	if len(r.Rest()) > 0 {
		o.until, o.isSubscription = r.Number(0, math.MaxInt64), r.Byte() != 0
	}
	if len(r.Rest()) > 0 || r.Err() != nil || number >= uint64(len(sr.terms)) || !utf8.ValidString(id.Key) {
		return nil, errors.New("the override is malformed")
	}
	o.terms, o.note = sr.terms[number], unique.Make(note) // Make copies the texts
	if id.Network == "" {
		return o, nil
	}
	return o, policy.CheckOverrideSupported(&api.Override{Key: id.Key, Network: id.Network, Action: api.ActionDeny})
}

func readStoredOverride(payload []byte) (*override, error) {
	var o storedOverride
	if err := cmp.Or(decodeStrict(payload, &o), policy.CheckOverrideSupported(&o.Override)); err != nil {
		return nil, err
	}
	return newOverride(o.Override, o.Expires), storedTermsOf(&o.Override).checkKind()
}
