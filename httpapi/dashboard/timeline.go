package dashboard

import (
	"cmp"
	"slices"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/overrides"
	"github.com/rlstore/rlstore/internal/wire"
)

// entry is one line of a key's timeline. It has one of Change, Layer, Grant and Denial.
type entry struct {
	At       time.Time // zero if the cluster doesn't have it
	Policy   string
	IsEnd    bool // of Layer or Grant, rather than its start
	IsFuture bool

	IsScheduled bool // Layer is a plan that follows another

	Change *api.PolicyRevision
	Layer  *api.Override // one that still exists; it has more details than its change

	Grant *api.Grant
	Unit  string // of Grant

	Denial *denial

	revision uint64 // orders the changes of one second
}

// newTimeline returns all that the cluster knows about a key, newest first. Entries without a time come last.
func newTimeline(key string, buckets []*bucket, denials denialTable, now time.Time) (entries []entry) {
	bans := map[string]*api.Override{} // by policy
	for _, b := range buckets {
		if !b.Anonymous { // it has the overrides of its policy, and no grants
			entries = slices.Concat(entries, b.overrideEntries(key, now), b.grantEntries(now))
			bans[b.Name] = b.Ban
		}
	}
	for _, d := range denials.Rows() {
		ban := bans[policyOf(d.Policy)]
		d.IsBanned = ban != nil && !d.First.Before(parseTime(ban.At))
		entries = append(entries, entry{At: d.Last, Policy: d.Policy, Denial: &d})
	}
	slices.SortStableFunc(entries, func(a, b entry) int {
		return cmp.Or(b.At.Compare(a.At), cmp.Compare(b.revision, a.revision))
	})
	return entries
}

// loadChanges reads the policy's history. An error goes into b.ChangesProblem.
func (b *bucket) loadChanges(req *pageRequest) {
	if b.Anonymous || b.Problem != nil {
		return
	}
	var list api.RevisionList
	if err := req.get("/v1/policies/"+b.Name+"/revisions?include=kinds", &list); err != nil {
		b.ChangesProblem = api.AsProblem(err)
	}
	b.changes = list.Revisions
}

// overrideEntries returns the changes that concern a key, and the starts and ends of its layers.
func (b *bucket) overrideEntries(key string, now time.Time) (entries []entry) {
	for _, r := range b.changes {
		if overrides.Matches(changeTarget(r), key) {
			entries = append(entries, entry{At: parseTime(r.At), Policy: b.Name, Change: &r, revision: r.Revision})
		}
	}
	for _, l := range b.Stack() {
		o := &l.Override
		start := entry{At: parseTime(o.At), Policy: b.Name, Layer: o, IsScheduled: l.IsSuccessor, revision: o.Revision}
		if i := slices.IndexFunc(entries, func(e entry) bool { return e.Change != nil && hasSet(*e.Change, *o) }); i >= 0 {
			start.revision = entries[i].revision // that of o rises when it is uncovered
			entries[i] = start
		} else {
			entries = append(entries, start)
		}
		if o.ExpiresInMS > 0 {
			end := now.Add(wire.SpanOfMillis(o.ExpiresInMS).Duration())
			entries = append(entries, entry{At: end, Policy: b.Name, Layer: o, IsEnd: true, IsFuture: true})
		}
	}
	return entries
}

// changeTarget returns an override with the key, pattern or network that r names, and what r has set or removed.
func changeTarget(r api.PolicyRevision) api.Override {
	o := api.Override{Key: r.Override, Network: r.Network, Kind: r.Kind, Plan: r.Plan, Action: r.Action}
	o.Limits = r.Limits
	if r.Change == api.BanSet || r.Change == api.BanRemoved {
		o.Action = api.ActionBan
	}
	return o
}

// hasSet reports whether r is the change that has set o.
func hasSet(r api.PolicyRevision, o api.Override) bool {
	target := changeTarget(r)
	sets := r.Change == api.OverrideSet || r.Change == api.BanSet
	hasTerms := target.Plan == o.Plan && (target.Action == o.Action || target.Action == "") // format 4 records no action
	hasKind := r.Kind == o.Kind || r.Kind == ""                                             // format 10 records no kind
	isSameWrite := r.At == o.At && target.ID() == o.ID()
	return sets && hasTerms && hasKind && isSameWrite
}

// grantEntries returns the key's grants, newest first, and their expiries. The cluster doesn't record when one was
// added.
func (b *bucket) grantEntries(now time.Time) (entries []entry) {
	for _, g := range slices.Backward(b.Wallet.Grants) {
		e := entry{Policy: b.Name, Grant: &g, Unit: b.CreditUnit()}
		entries = append(entries, e)
		if g.ExpiresAt != nil && g.Remaining+g.Expired > 0 {
			e.At, e.IsEnd, e.IsFuture = *g.ExpiresAt, true, g.ExpiresAt.After(now)
			entries = append(entries, e)
		}
	}
	return entries
}

// parseTime returns the zero time if text is not in RFC 3339.
func parseTime(text string) time.Time {
	t, _ := time.Parse(time.RFC3339, text)
	return t
}
