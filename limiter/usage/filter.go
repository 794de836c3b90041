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
	"github.com/rlstore/rlstore/internal/describe"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

// filter is a parsed query.
type filter struct {
	api.UsageQuery
	set   *policy.Set // of the policy
	zone  *time.Location
	now   int64 // the time of day
	at    int64 // the time in Window, if it has one
	above int64 // in millionths of the limit

	notKept []string // limits that no longer keep the window for all keys

	// Overrides may have other limits than their policy, or keep more. So some queries are only known to be wrong
	// if nothing is found.
	ifNotFound *api.Problem
	found      bool
}

func newFilter(catalog *catalogfsm.View, q api.UsageQuery, now int64) (f *filter, err error) {
	name, _ := api.CutAnonymous(q.Policy)
	p := catalog.Policy(name)
	if p == nil {
		return nil, api.NewProblem(api.UnknownPolicy, "there is no policy %.140q", name)
	}
	q.Window = cmp.Or(q.Window, api.WindowCurrent)
	f = &filter{UsageQuery: q, now: now}
	f.set, _ = catalog.LimitSet(q.Policy)
	if f.zone, err = time.LoadLocation(p.Doc.TimeZone); err != nil { // another version knew it
		f.zone = time.UTC
	}
	if f.above, err = parseShare(q.Above); err != nil {
		return nil, err
	}
	limits, err := f.selectLimits()
	if err != nil || q.Window == api.WindowCurrent || q.Window == api.WindowAll {
		return f, err
	}
	if q.Window != api.WindowPrevious {
		if f.at, err = parseTime(q.Window, f.zone); err != nil {
			return nil, err
		}
	}
	return f, f.checkKept(p, limits)
}

// selectLimits returns the limits that the query asks about, as far as the catalog tells.
func (f *filter) selectLimits() (limits []wire.Limit, _ error) {
	set := f.set.ForKey(cmp.Or(f.Key, f.Prefix))
	var names []string
	for i, l := range set.Limits {
		inPool := i >= len(set.Limits)-set.PoolLimits
		switch {
		case inPool && l.Name == f.LimitName:
			return nil, invalidf("all keys share the limit %q, so it has no usage per key; 'rlstore peek' shows it", l.Name)
		case inPool:
			continue
		case f.LimitName == "" || l.Name == f.LimitName:
			limits = append(limits, l)
		}
		names = append(names, l.Name)
	}
	if limits == nil {
		f.ifNotFound = invalidf("policy %q has no limit %.80q; use %s", f.Policy, f.LimitName, describe.Or(names))
	}
	return limits, nil
}

func (f *filter) matches(u *fsm.Usage) bool {
	if f.LimitName != "" && u.LimitName != f.LimitName || !f.inWindow(u) || slices.Contains(f.notKept, u.LimitName) {
		return false
	}
	f.found = true
	return u.Key == "" || (f.Key == "" || u.Key == f.Key) && strings.HasPrefix(u.Key, f.Prefix) &&
		compareProducts(u.Used, 1e6, f.above, u.Limit) > 0
}

func (f *filter) inWindow(u *fsm.Usage) bool {
	switch f.Window {
	case api.WindowAll:
		return true
	case api.WindowCurrent:
		return u.NextEnd == 0 || u.Start <= f.now && f.now < u.End
	case api.WindowPrevious:
		return u.End <= f.now && f.now < u.NextEnd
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
