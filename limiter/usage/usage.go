// Package usage reports each key's usage and credits under a policy. It reads from replicas, so it adds no load to the
// Raft logs.
package usage

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/util/backoff"
)

// Node can read the catalog and all shards.
type Node interface {
	CatalogView() *catalogfsm.View
	// These include all that was confirmed before the call. If key isn't "", the scan needs only the shards of that key or tag.
	ScanUsage(ctx context.Context, policy, key string) (fsm.UsageScan, error)
	ReadCredits(ctx context.Context, q fsm.CreditQuery, visit func(api.CreditList) error) error
}

// Reporter lists usage. It is safe for concurrent use.
type Reporter struct {
	node         Node
	collectSpent func(ctx context.Context, s *policy.Set, key, tag string)
}

// NewReporter returns a reporter. collectSpent is limiter.Limiter.CollectSpent.
func NewReporter(node Node, collectSpent func(ctx context.Context, s *policy.Set, key, tag string)) *Reporter {
	return &Reporter{node, collectSpent}
}

// Each calls visit for each row that matches q, in any order. It ignores q.Limit. A row is only valid during the call.
// If Each fails, the rows so far are incomplete. Before the first row, it passes begin a list without rows.
func (r *Reporter) Each(ctx context.Context, q api.UsageQuery, begin func(api.UsageList), visit func(*api.Usage) error) error {
	tag := cmp.Or(q.Tag, tagIn(q.Prefix))
	if set, ok := r.node.CatalogView().LimitSet(q.Policy); ok {
		r.collectSpent(ctx, spentUnder(r.node.CatalogView(), set), q.Key, tag)
	}
	scan, f, err := r.open(ctx, q, cmp.Or(q.Key, tag))
	if err != nil {
		return err
	}
	var pooledRows, otherRows bool
	for _, shard := range scan.Shards {
		pooledRows, otherRows = pooledRows || shard.PooledRows, otherRows || shard.OtherRows
	}
	head := api.UsageList{Usage: []api.Usage{}, Incomplete: scan.Incomplete}
	if f.span != nil {
		head.EndedBy = new(time.Unix(0, f.span.by).In(f.zone))
	}
	if q.Key == "" {
		begin(head)
	}
	l := listing{filter: f, visit: visit, held: map[rowID]fsm.Usage{}, firstEnds: map[string]int64{}}
	passes := []func(*fsm.Usage) error{l.visitOrHold}
	if pooledRows && otherRows {
		passes = []func(*fsm.Usage) error{l.holdStray, l.visitOrHold}
	}
	l.straysAreHeld = len(passes) > 1
	rows := fsm.UsageQuery{
		Set: f.set, Key: q.Key, OnlyKey: q.Key != "", Parts: l.straysAreHeld, Search: cmp.Or(q.Prefix, q.Tag, q.Search),
	}
	for _, pass := range passes {
		if err := l.read(ctx, scan, rows, pass); err != nil {
			return err
		}
	}
	if (rows.OnlyKey || rows.Search != "") && f.checkFound() != nil { // the query is still right if other keys have such rows
		rows.OnlyKey, rows.Search = false, ""
		if err := l.read(ctx, scan, rows, func(*fsm.Usage) error { return nil }); err != nil {
			return err
		}
	}
	if q.Key != "" { // all of its rows are held, because the head depends on them
		if l.dropOverflow() {
			head.Incomplete = append(slices.Clip(head.Incomplete), overflowGap)
		}
		begin(head)
	}
	return cmp.Or(f.checkFound(), l.visitHeld())
}

const overflowGap = "The policy had no room for some keys, so tokens of this key may be in the shared row " +
	api.OverflowKey + ", which only a listing without a key shows."

// open begins a scan once all its shards have reached the end of q's span, if it has one.
func (r *Reporter) open(ctx context.Context, q api.UsageQuery, key string) (scan fsm.UsageScan, f *filter, err error) {
	for hasWaited := false; ; hasWaited = true {
		if scan, err = r.node.ScanUsage(ctx, q.Policy, key); err != nil {
			return scan, nil, err
		}
		if isExport(&q) && scan.Incomplete != nil {
			gap := scan.Incomplete[0]
			return scan, nil, api.NewProblem(api.NoLeader, "the export may be incomplete; retry later. %s", gap)
		}
		f, err = newFilter(r.node.CatalogView(), q, &scan)
		now, _ := clocksOf(&scan)
		if err != nil || f.span == nil || f.span.by <= now {
			return scan, f, err
		}
		if hasWaited {
			return scan, nil, inTheFuture(&q, now)
		}
		// The gap may be far longer than the wait: an idle replica's clock falls back while it applies a new entry.
		ahead := min(time.Duration(f.span.by-now), maxAhead)
		if err := backoff.Sleep(ctx, ahead+time.Millisecond); err != nil {
			return scan, nil, err
		}
	}
}

// tagIn returns the tag that all keys with a prefix have, or "".
func tagIn(prefix string) string {
	if tag := api.Tag(prefix); tag != prefix {
		return tag
	}
	return ""
}

// spentUnder returns the limits under which nodes may have spent a policy's tokens from memory. If the last edit has made
// it strict, they may not have reported everything yet.
func spentUnder(catalog *catalogfsm.View, set *policy.Set) *policy.Set {
	name, _ := api.CutAnonymous(set.Policy)
	if p := catalog.Policy(name); p != nil && p.Doc.Mode == api.ModeStrict {
		docs := slices.DeleteFunc(p.Revisions(), func(r api.PolicyRevision) bool { return r.Document == nil })
		if len(docs) > 1 {
			return policy.Resolve(docs[1].Document)
		}
	}
	return set
}

// listing holds the state of one call to [Reporter.Each].
type listing struct {
	filter *filter
	visit  func(*api.Usage) error

	// Several shards can have a part of the same row: for overflow, and for a key that has moved because its policy's
	// pool was added or removed. Such parts wait here until they are added up.
	held          map[rowID]fsm.Usage
	straysAreHeld bool

	firstEnds map[string]int64 // of the query's key: for each limit, the end of its earliest row in any window

	row        api.Usage
	start, end time.Time
}

func (l *listing) read(ctx context.Context, scan fsm.UsageScan, q fsm.UsageQuery, each func(*fsm.Usage) error) error {
	return scan.Read(ctx, q, func(rows []fsm.Usage) error {
		for i := range rows {
			u := &rows[i]
			l.noteEnd(u)
			if l.filter.matches(u) {
				if err := each(u); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

func (l *listing) noteEnd(u *fsm.Usage) {
	if u.Key == "" || u.Key != l.filter.Key || u.End == 0 {
		return
	}
	if end, ok := l.firstEnds[u.LimitName]; !ok || u.End < end {
		l.firstEnds[u.LimitName] = u.End
	}
}

// dropOverflow removes the overflow rows, which have the usage of other keys, from a listing for one key. It reports
// whether they may also have tokens of that key. They can't if the key had a row before their window began, because a
// key with a row is always recorded under its own name.
func (l *listing) dropOverflow() (mayHaveKey bool) {
	for id, u := range l.held {
		if u.Key != "" {
			continue
		}
		delete(l.held, id)
		end, hasRow := l.firstEnds[u.LimitName]
		wasKnown := hasRow && end <= u.Start
		hasTokens := u.Used > 0 || u.Unconfirmed > 0
		mayHaveKey = mayHaveKey || hasTokens && !wasKnown
	}
	return mayHaveKey
}

// rowID identifies a row of a listing.
type rowID struct {
	key, limit string
	start, end int64
}

func idOf(u *fsm.Usage) rowID { return rowID{u.Key, u.LimitName, u.Start, u.End} }

func (l *listing) holdStray(u *fsm.Usage) error {
	if u.Stray && u.Key != "" {
		l.hold(*u)
	}
	return nil
}

func (l *listing) visitOrHold(u *fsm.Usage) error {
	if u.Stray && u.Key != "" && l.straysAreHeld {
		return nil
	}
	if _, isHeld := l.held[idOf(u)]; isHeld || u.Key == "" || l.filter.Key != "" {
		l.hold(*u)
		return nil
	}
	return l.visitRow(u)
}

func (l *listing) hold(u fsm.Usage) {
	u.Key = strings.Clone(u.Key) // or it would keep a page of records in memory
	// A reset or an import reaches only the key's own shard, but also replaces what another has counted before.
	switch other := l.held[idOf(&u)]; {
	case u.Origin.WasSet() && u.Origin > other.Origin:
	case other.Origin.WasSet() && other.Origin > u.Origin:
		u = other
	default:
		u.Used, u.Unconfirmed = min(u.Used+other.Used, api.MaxCost), min(u.Unconfirmed+other.Unconfirmed, api.MaxCost)
		u.FromCredits, u.Owed, u.Overage = u.FromCredits+other.FromCredits, u.Owed+other.Owed, u.Overage+other.Overage
		u.HasParts = u.HasParts || other.HasParts
	}
	l.held[idOf(&u)] = u
}

func (l *listing) visitHeld() error {
	for _, u := range slices.SortedFunc(maps.Values(l.held), func(a, b fsm.Usage) int {
		return cmp.Or(strings.Compare(a.LimitName, b.LimitName), cmp.Compare(a.Start, b.Start))
	}) {
		if err := l.visitRow(&u); err != nil {
			return err
		}
	}
	return nil
}

func (l *listing) visitRow(u *fsm.Usage) error {
	if u.Used = max(0, u.Used); u.Used+u.Unconfirmed == 0 || !l.filter.isAbove(u) {
		return nil
	}
	l.row = api.Usage{
		Key: cmp.Or(u.Key, api.OverflowKey), LimitName: u.LimitName, Used: u.Used, Limit: u.Limit,
		Unconfirmed: u.Unconfirmed, Overflow: u.Key == "",
	}
	setParts(&l.row, u)
	if u.End != 0 {
		l.start, l.end = time.Unix(0, u.Start).In(l.filter.zone), time.Unix(0, u.End).In(l.filter.zone)
		l.row.WindowStart, l.row.WindowEnd = &l.start, &l.end
	}
	return l.visit(&l.row)
}

// setParts says how row.Used was paid. Parts from several shards may be negative or add up to more. Then the overage gives
// way first, because it would be billed.
func setParts(row *api.Usage, u *fsm.Usage) {
	rest := row.Used
	cut := func(part int64) int64 {
		part = min(max(0, part), rest)
		rest -= part
		return part
	}
	row.FromCredits = cut(u.FromCredits)
	if u.HasParts {
		row.Owed = cut(u.Owed)
		row.Overage = cut(u.Overage)
		row.Included = rest
	}
}
