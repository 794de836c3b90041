package catalogfsm

import (
	"cmp"
	"iter"
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// A temporary override covers others of the same key, pattern or network. So each of those has a stack, whose top applies:
//
//	a temporary allow, a temporary deny   in the order of their writes
//	a trial                               a temporary plan, or temporary limits
//	a permanent override
//
// A write puts a layer on top, and keeps those that [override.covers] names. A removal takes off the top. Each layer expires by
// itself. Bans are not layers: they are in a table of their own, which no other write touches. There, a file's ban covers a
// temporary one, because the file may drop its own before that has ended.

// layers iterates over o and all that it covers. o may be nil.
func (o *override) layers() iter.Seq[*override] {
	return func(yield func(*override) bool) {
		for ; o != nil && yield(o); o = o.then {
		}
	}
}

func (o *override) isPermanentPlan() bool { return o.expires == 0 && o.assignment().Plan != "" }

func (o *override) isTemporaryAction() bool { return o.expires != 0 && o.action() != "" }

// outlasts reports whether o ends later than another override.
func (o *override) outlasts(other *override) bool {
	return other.expires != 0 && (o.expires == 0 || o.expires > other.expires)
}

// covers reports whether an older layer stays beneath o, in a cluster that uses a format.
func (o *override) covers(older *override, format uint8) bool {
	if o.isBan() {
		return o.assignment().FromFile && o.expires == 0 && older.expires != 0
	}
	if o.isTemporaryAction() && formats.Layers.In(format) {
		return older.action() != o.action()
	}
	return o.expires != 0 && older.isPermanentPlan()
}

// only returns the stack of the layers that keep accepts, or nil. o may be nil.
func (o *override) only(keep func(*override) bool) *override {
	if o == nil {
		return nil
	}
	then := o.then.only(keep)
	switch {
	case !keep(o):
		return then
	case then == o.then:
		return o
	}
	rebuilt := *o
	rebuilt.then = then
	return &rebuilt
}

// base returns the first layer that is no temporary action, or nil. A key has its limits. o may be nil.
func (o *override) base() *override {
	for o != nil && o.isTemporaryAction() {
		o = o.then
	}
	return o
}

// nextExpiry returns when the first of o's layers expires, or 0 if none does.
func (o *override) nextExpiry() (next uint64) {
	for layer := range o.layers() {
		next = earlier(next, layer.expires)
	}
	return next
}

// shortened returns a copy of t in which rest says what is left of each of these stacks.
func (t *overrideTable) shortened(revision uint64, list []*override, rest func(*override) *override) *overrideTable {
	var uncovered []*override
	for _, o := range list {
		if left := rest(o); left != nil {
			top := *left
			top.revision = revision
			uncovered = append(uncovered, &top)
		}
	}
	return t.without(list...).with(uncovered...)
}

// write returns the stack that a put of doc leaves in the table of p. doc has its author and its revision.
func (t *overrideTable) write(p *api.Policy, doc api.Override, expires uint64, format uint8) *override {
	existing := t.get(doc.ID())
	if formats.BillingDays.In(format) {
		keepBillingDay(&doc, t.billingDay(doc.ID()))
	}
	if doc.Then != nil && doc.Then.StartsOn != 0 && doc.StartsOn == 0 { // otherwise, it would get the day of the plan beneath
		doc.StartsOn = max(1, policy.BillingDay(&api.Override{Limits: p.Limits}))
	}
	o := newOverride(doc, expires)
	o.isSubscription = doc.Plan != "" && (doc.Until != "" || doc.Then != nil) && formats.Until.In(format)
	if doc.Then == nil {
		o.then = existing.only(func(older *override) bool { return o.covers(older, format) })
		return o
	}
	then := *doc.Then
	then.Key, then.Network, then.StartsOn = doc.Key, doc.Network, cmp.Or(then.StartsOn, doc.StartsOn)
	then.Author, then.At, then.Revision = doc.Author, doc.At, doc.Revision
	o.then = newOverride(then, 0)
	return o
}

// banOver returns what is left if a ban is written over existing ones, or nil if that changes nothing. No write shortens a ban.
func (o *override) banOver(existing *override) *override {
	switch {
	case !existing.outlasts(o):
		return o
	case !existing.covers(o, header.Newest) || existing.then != nil && existing.then.outlasts(o):
		return nil
	}
	top := *existing
	top.then, top.revision = o, o.revision
	return &top
}

// keepBillingDay gives doc the day on which its key's months have started so far, unless it has its own. A file's plans are
// declarative, and so are permanent limits. A temporary action needs none, because the key keeps what lies beneath.
func keepBillingDay(doc *api.Override, day int64) {
	isDeclarative := doc.FromFile && doc.Plan != "" || doc.Limits != nil && doc.TTL == 0
	coversAll := doc.Action == api.ActionBan || doc.Action != "" && doc.TTL != 0
	if !isDeclarative && !coversAll {
		doc.StartsOn = cmp.Or(doc.StartsOn, day)
	}
}

// billingDay returns the day on which the months of an override's keys start, or 0 for the policy's.
func (t *overrideTable) billingDay(id api.OverrideID) int64 {
	o := t.get(id).base()
	if o == nil {
		own := override{sortKey: sortKeyOf(id)}
		o = t.matchIf(cmp.Or(id.Network, own.prefix()), func(wider *override) bool {
			return wider.base() != nil && (own.kind() == exactKey || wider.kind() == own.kind())
		}).base()
	}
	for layer := range o.layers() {
		if day := policy.BillingDay(new(layer.terms.document())); day != 0 {
			return day
		}
	}
	return 0
}

// replacedBy returns the layers of o that its successor has lost, and that someone may miss. o may be nil.
func (o *override) replacedBy(next *override, now uint64) (lost []api.Override) {
	for old := range o.layers() {
		continues := func(layer *override) bool {
			isChangeOfPlan := old.isPermanentPlan() && layer.isPermanentPlan()
			return !old.outlasts(layer) && layer.terms == old.terms || isChangeOfPlan
		}
		if !slices.ContainsFunc(slices.Collect(next.layers()), continues) {
			doc := old.toAPI(now)
			doc.Then = nil
			lost = append(lost, doc)
		}
	}
	return lost
}
