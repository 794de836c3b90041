package usage

import (
	"cmp"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/wire"
)

// filter is a parsed query.
type filter struct {
	api.UsageQuery
	set   *policy.Set // of the policy; it has no limits if the policy was deleted
	zone  *time.Location
	now   int64 // the time of day
	at    int64 // the time in Window, if it has one
	span  *span // instead of Window; may be nil
	above int64 // in millionths of the limit

	untils map[previousID]int64 // caches previousUntil

	notKept []string // limits that no longer keep the window for all keys

	// Overrides may have other limits than their policy, or keep more. So some queries are only known to be wrong
	// if nothing is found.
	ifNotFound *api.Problem
	found      bool
}

// newFilter parses a query.
func newFilter(catalog *catalogfsm.View, q api.UsageQuery, scan *fsm.UsageScan) (f *filter, err error) {
	earliest, now := clocksOf(scan)
	hasRows := slices.ContainsFunc(scan.Shards, func(s fsm.UsageSummary) bool { return s.PooledRows || s.OtherRows })
	name, _ := api.CutAnonymous(q.Policy)
	p := catalog.Policy(name)
	if set, _ := catalog.LimitSet(q.Policy); p != nil && set.Policy != q.Policy && hasRows {
		p = nil // it has lost its anonymous part
	}
	if p == nil && !hasRows {
		return nil, api.NewProblem(api.UnknownPolicy, "there is no policy %.140q", name)
	}
	f = &filter{UsageQuery: q, now: now, set: policy.Unknown(q.Policy), zone: time.UTC}
	if p != nil {
		f.set, _ = catalog.LimitSet(q.Policy)
		if zone, err := time.LoadLocation(p.Doc.TimeZone); err == nil { // or else only another version knew it
			f.zone = zone
		}
	}
	if f.above, err = parseShare(q.Above); err != nil {
		return nil, err
	}
	if f.span, err = parseSpan(&q, earliest, f.zone); err != nil {
		return nil, err
	}
	f.Window = cmp.Or(q.Window, api.WindowCurrent)
	anyWindow := f.Window == api.WindowCurrent || f.Window == api.WindowAll
	if !anyWindow && q.Window != api.WindowPrevious {
		if f.at, err = parseTime("window", q.Window, "current, previous, ", f.zone); err != nil {
			return nil, err
		}
	}
	if p == nil {
		return f, nil
	}
	limits, err := f.selectLimits()
	if f.span != nil && err == nil {
		err = cmp.Or(f.checkSpanKept(p, limits), f.checkSpanSettled(scan))
	}
	if err != nil || anyWindow {
		return f, err
	}
	return f, f.checkKept(p, limits)
}

// rowLimits returns the limits under whose names a key has rows. Those with a meter have its name and windows.
func rowLimits(set *policy.Set) (limits []wire.Limit) {
	meters := set.AllMeters()
	for _, m := range meters {
		limits = append(limits, wire.Limit{
			Name: m.Name, Algorithm: wire.FixedWindow, PerNS: m.PerNS, StartsOn: m.StartsOn, Keep: m.Keep,
		})
	}
	for _, l := range set.Limits[:len(set.Limits)-set.PoolLimits] {
		if !slices.ContainsFunc(meters, func(m wire.Meter) bool { return m.Follows == l.Name }) {
			limits = append(limits, l)
		}
	}
	return limits
}

// selectLimits returns the limits that the query asks about, as far as the catalog tells.
func (f *filter) selectLimits() (limits []wire.Limit, _ error) {
	set := f.set.ForKey(cmp.Or(f.Key, f.Prefix))
	for _, l := range set.Limits[len(set.Limits)-set.PoolLimits:] {
		if l.Name == f.LimitName {
			return nil, invalidf("all keys share the limit %q, so it has no usage per key; 'rlstore peek' shows it", l.Name)
		}
	}
	var names []string
	for _, l := range rowLimits(set) {
		if f.LimitName == "" || l.Name == f.LimitName {
			limits = append(limits, l)
		}
		names = append(names, l.Name)
	}
	if limits == nil {
		f.ifNotFound = invalidf("policy %q has no limit %.80q; use %s", f.Policy, f.LimitName, describe.Or(names))
	}
	return limits, nil
}

// matches reports whether the query selects a row, apart from its share.
func (f *filter) matches(u *fsm.Usage) bool {
	if f.LimitName != "" && u.LimitName != f.LimitName || !f.inWindow(u) || slices.Contains(f.notKept, u.LimitName) {
		return false
	}
	f.found = true
	return u.Key == "" || f.selectsKey(u.Key)
}

func (f *filter) selectsKey(key string) bool {
	switch {
	case f.Key != "" && key != f.Key, f.Tag != "" && api.Tag(key) != f.Tag:
		return false
	case !fsm.ContainsFold(key, f.Search):
		return false
	}
	return strings.HasPrefix(key, f.Prefix)
}

// isAbove reports whether a key has used enough for the query. Unconfirmed tokens may have been served, so they count.
func (f *filter) isAbove(u *fsm.Usage) bool {
	return u.Key == "" || compareProducts(u.Used+u.Unconfirmed, 1e6, f.above, u.Limit) > 0
}

func (f *filter) inWindow(u *fsm.Usage) bool {
	if f.span != nil {
		return u.NextEnd != 0 && f.span.after < u.End && u.End <= f.span.by
	}
	switch f.Window {
	case api.WindowAll:
		return true
	case api.WindowCurrent:
		return u.NextEnd == 0 || u.Start <= f.now && f.now < u.End
	case api.WindowPrevious:
		return u.End <= f.now && f.now < u.NextEnd && f.now < f.previousUntil(u)
	}
	return u.Start <= f.at && f.at < u.End
}

// checkFound returns an error if a listing without rows would mislead.
func (f *filter) checkFound() error {
	if f.found || f.ifNotFound == nil {
		return nil
	}
	return f.ifNotFound
}

var percentage = regexp.MustCompile(`^([0-9]{1,6}(?:\.[0-9]{1,4})?) ?%$`)

// parseShare returns a percentage in millionths.
func parseShare(text string) (int64, error) {
	m := percentage.FindStringSubmatch(cmp.Or(text, "0%"))
	if m == nil {
		return 0, invalidf("above is %.40q; it must be a percentage, such as 80%% (in a URL: 80%%25)", text)
	}
	percent, err := strconv.ParseFloat(m[1], 64)
	return int64(math.Round(percent * 1e4)), err
}

func invalidf(format string, args ...any) *api.Problem {
	return api.NewProblem(api.InvalidRequest, format, args...)
}
