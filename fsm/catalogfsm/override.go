package catalogfsm

import (
	"net/netip"
	"slices"
	"strings"
	"unique"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy"
)

// override is one override of a policy. It is immutable. A catalog may have millions, so equal terms and notes are
// stored once.
type override struct {
	sortKey  string // see sortKeyOf
	terms    terms
	note     unique.Handle[Note]
	ttl      api.Duration // as written
	expires  uint64       // cluster time, nanoseconds; 0 is never
	revision uint64       // of the policy, after the last change of this override
	then     *override    // the next layer of its target, or nil; see stack.go

	until int64 // the time of day at which it ends, or 0; see until.go
	// isSubscription says that a temporary plan is no trial, because it was written with until or then. So its billing day can begin a
	// new period, like that of a permanent one.
	isSubscription bool
}

// newOverride returns an override for a document that has passed [policy.CheckOverrideSupported].
func newOverride(doc api.Override, expires uint64) *override {
	return newLayer(doc, expires, storedTermsOf(&doc))
}

// newLayer is like [newOverride] with other terms than those of doc.
func newLayer(doc api.Override, expires uint64, t storedTerms) *override {
	return &override{
		sortKey: sortKeyOf(doc.ID()), terms: t.intern(),
		note: unique.Make(Note{Author: doc.Author, Reason: doc.Reason, At: doc.At}),
		ttl:  doc.TTL, expires: expires, revision: doc.Revision, until: policy.UntilOf(&doc),
	}
}

// networkMark begins the sort key of a network. Keys are UTF-8, which doesn't use this byte.
const networkMark = "\xff"

// sortKeyOf returns a text that identifies an override. It sorts keys and patterns as text, and then networks by
// address. For a key or a pattern, it is that text.
func sortKeyOf(id api.OverrideID) string {
	if id.Network == "" {
		return id.Key
	}
	network, err := netip.ParsePrefix(id.Network)
	if err != nil || network.String() != id.Network { // no override has it
		return networkMark
	}
	b, _ := network.MarshalBinary() // the address, then the length; it never fails
	return networkMark + string(rune(len(b))) + string(b)
}

// network returns the zero value if o is for a key or a pattern.
func (o *override) network() (network netip.Prefix) {
	if rest, ok := strings.CutPrefix(o.sortKey, networkMark); ok {
		_ = network.UnmarshalBinary([]byte(rest[1:]))
	}
	return network
}

func (o *override) id() api.OverrideID {
	id := api.OverrideID{Key: o.sortKey}
	if network := o.network(); network.IsValid() {
		id = api.OverrideID{Network: network.String()}
	}
	if o.isBan() {
		id.Action = api.ActionBan
	}
	return id
}

// action returns "" if o has a plan or limits.
func (o *override) action() string { return o.terms.label().action }

func (o *override) isBan() bool { return o.action() == api.ActionBan }

// overrideKind is the way in which an override matches keys.
type overrideKind int

const (
	exactKey overrideKind = iota
	keyPattern
	keyNetwork
)

func (o *override) kind() overrideKind {
	if strings.HasPrefix(o.sortKey, networkMark) {
		return keyNetwork
	}
	if _, pattern := api.CutPattern(o.sortKey); pattern {
		return keyPattern
	}
	return exactKey
}

// prefix returns a pattern without its '*'.
func (o *override) prefix() string {
	prefix, _ := api.CutPattern(o.sortKey)
	return prefix
}

// document returns o as it was written, with the billing day that it has kept.
func (o *override) document() api.Override {
	doc, id, note := o.terms.document(), o.id(), o.note.Value()
	doc.Key, doc.Network, doc.TTL, doc.Revision = id.Key, id.Network, o.ttl, o.revision
	doc.Author, doc.Reason, doc.At, doc.Until = note.Author, note.Reason, note.At, policy.FormatUntil(o.until)
	return doc
}

// toAPI returns o as the API shows it at cluster time now.
func (o *override) toAPI(now uint64) api.Override {
	doc := o.document()
	doc.Kind = o.layerKind()
	doc.TTL, doc.ExpiresInMS = 0, expiresIn(o.expires, now)
	if doc.Plan == "" { // a program that writes it back would be rejected
		doc.StartsOn = 0
	}
	if o.then != nil {
		doc.Then = new(o.then.toAPI(now))
	}
	return doc
}

// isUnchangedBy reports whether o would stay as it is if a put replaced it with next.
func (o *override) isUnchangedBy(next *override) bool {
	arePermanent := o.expires == 0 && next.expires == 0
	return arePermanent && o.terms == next.terms && o.then == next.then && o.note.Value().Reason == next.note.Value().Reason
}

// terms is an override's action, plan or limits. Equal terms are the same value, and share their memory.
type terms struct{ first unique.Handle[term] }

// term is an element of a list, because package unique can't compare slices. The last one has no limit.
type term struct {
	limit api.Limit
	cuts  cuts                 // of the limit, in a boost
	label unique.Handle[label] // the same in the whole list
	rest  terms                // the zero value in the last one
}

// label is all of [terms] but the limits.
type label struct {
	kind   string // as in [api.Override]; "" for actions, permanent plans, and all that was written before format 11
	action string
	assignment
}

func (t terms) label() label { return t.first.Value().label.Value() }

// cuts has the numbers of a limit that a boost has lowered, in a policy's own limits and in its anonymous ones.
type cuts [2]policy.Numbers

func storedTermsOf(doc *api.Override) storedTerms {
	assigned := assignment{doc.Plan, doc.StartsOn, doc.FromFile}
	return storedTerms{Limits: doc.Limits, Action: doc.Action, assignment: assigned}
}

func (s storedTerms) intern() terms {
	shared := unique.Make(label{s.Kind, s.Action, s.assignment})
	t := terms{unique.Make(term{label: shared})}
	for i, l := range slices.Backward(s.Limits) {
		next := term{limit: l, label: shared, rest: t}
		if i < len(s.Cuts) {
			next.cuts = s.Cuts[i]
		}
		t = terms{unique.Make(next)}
	}
	return t
}

// expand is the inverse of [storedTerms.intern].
func (t terms) expand() storedTerms {
	shared := t.label()
	s := storedTerms{Kind: shared.kind, Action: shared.action, assignment: shared.assignment}
	for next := t.first.Value(); next.rest != (terms{}); next = next.rest.first.Value() {
		s.Limits = append(s.Limits, next.limit)
		if s.Kind == api.KindBoost {
			s.Cuts = append(s.Cuts, next.cuts)
		}
	}
	return s
}

func (t terms) countLimits() (count int) {
	for t = t.first.Value().rest; t != (terms{}); t = t.first.Value().rest {
		count++
	}
	return count
}

// document returns an override that has only these terms.
func (t terms) document() api.Override {
	s := t.expand()
	return api.Override{Limits: s.Limits, Action: s.Action, Plan: s.Plan, StartsOn: s.StartsOn, FromFile: s.FromFile}
}
