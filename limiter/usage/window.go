package usage

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/text/human"
	"github.com/rlstore/rlstore/internal/text/human/humantime"
	"github.com/rlstore/rlstore/internal/wire"
)

// parseTime returns a time of day. A date stands for its first moment in zone. words is what else the parameter may be.
func parseTime(name, text, words string, zone *time.Location) (int64, error) {
	t, err := humantime.Parse(text, zone)
	if err != nil || t.Year() < 1970 || t.Year() > 2100 {
		return 0, invalidf("%s is %.40q; %s", name, text,
			human.Advice(err, "use "+words+"a date such as 2026-11-05, or a time such as 2026-11-05T14:00:00Z"))
	}
	return t.UnixNano(), nil
}

// checkKept makes sure that a window which isn't kept gives an error, and never an empty or partial list.
func (f *filter) checkKept(p *catalogfsm.Policy, limits []wire.Limit) error {
	var kept, notKept *api.Problem
	anyKept := false
	for _, l := range limits {
		if !l.Algorithm.Traits().Calendar {
			notKept = invalidf("limit %q has no finished windows; that needs algorithm: fixed_window and keep", l.Name)
			continue
		}
		c := calendarOf(l, f.set.Zone)
		at := f.at
		if f.Window == api.WindowPrevious {
			at = c.Start(f.now) - 1
		}
		switch age := c.Count(at, f.now); {
		case c.Start(at) > f.now:
			notKept = invalidf("the window %s has not begun yet", f.Window)
		case age > l.Keep && f.wasKept(p, l.Name, at):
			anyKept, kept = true, invalidf("limit %q has no usage in the window %s, or no longer keeps it", l.Name, f.Window)
		case age > l.Keep && l.Keep == 0:
			notKept = invalidf("limit %q keeps no finished windows; set keep to keep them from now on", l.Name)
		case age > l.Keep:
			notKept = invalidf("the window %s is no longer kept: it is %d windows back, and limit %q has keep: %d",
				f.Window, age, l.Name, l.Keep)
			f.notKept = append(f.notKept, l.Name)
		default:
			anyKept = true
			end, _ := c.NthStart(at, 1)
			if then, known := f.keepAt(p, l.Name, end); known && then < age {
				kept = invalidf("the window %s was not kept: when it ended, limit %q had %s", f.Window, l.Name,
					describeKeep(then))
			}
		}
	}
	switch {
	case anyKept:
		f.ifNotFound = kept
	case len(limits) > 0 && len(f.notKept) == len(limits):
		return notKept
	case notKept != nil:
		f.ifNotFound = notKept
	}
	return nil
}

// wasKept reports whether an earlier revision of a limit would still keep the window of a time of day. An edit doesn't
// shorten the life of the rows that exist.
func (f *filter) wasKept(p *catalogfsm.Policy, limit string, at int64) bool {
	return slices.ContainsFunc(p.Revisions(), func(r api.PolicyRevision) bool {
		doc := r.Document
		if doc != nil && f.set.Policy != doc.Name {
			doc = policy.AnonymousPart(doc)
		}
		if doc == nil {
			return false
		}
		set := policy.Resolve(doc)
		return slices.ContainsFunc(set.Limits, func(l wire.Limit) bool {
			return l.Name == limit && l.Keep > 0 && calendarOf(l, set.Zone).Count(at, f.now) <= l.Keep
		})
	})
}

func calendarOf(l wire.Limit, zone []api.ZoneShift) calendar.Calendar {
	return new(algorithm.New(l, calendar.NewZone(zone), header.Newest)).Calendar()
}

type previousID struct {
	set   *policy.Set
	limit string
	end   int64
}

// previousUntil returns until when a finished row counts as the previous one, by today's windows. That is one period from
// its end, even if an edit has ended it early.
func (f *filter) previousUntil(u *fsm.Usage) int64 {
	id := previousID{f.set.ForKey(u.Key), u.LimitName, u.End}
	until, known := f.untils[id]
	if known {
		return until
	}
	until = calendar.MaxTime
	for _, m := range id.set.AllMeters() {
		if m.Name == u.LimitName {
			until = f.onePeriodAfter(u.End, m, id.set.Zone)
		}
	}
	if f.untils == nil {
		f.untils = map[previousID]int64{}
	}
	f.untils[previousID{id.set, strings.Clone(id.limit), id.end}] = until
	return until
}

func (f *filter) onePeriodAfter(wall int64, m wire.Meter, zone []api.ZoneShift) int64 {
	c := calendarOf(wire.Limit{Algorithm: wire.FixedWindow, PerNS: m.PerNS, StartsOn: m.StartsOn}, zone)
	if next, ok := c.NthStart(wall, 1); ok && c.Start(wall) == wall {
		return next
	}
	if m.PerNS != 0 {
		return wall + m.PerNS
	}
	t := time.Unix(0, wall).In(f.zone)
	later := t.AddDate(0, 1, 0)
	if later.Day() != t.Day() { // the next month is too short
		later = later.AddDate(0, 0, -later.Day())
	}
	return later.UnixNano()
}

func describeKeep(windows int64) string {
	if windows == 0 {
		return "no keep"
	}
	return fmt.Sprintf("keep: %d", windows)
}

// keepAt returns the keep that a limit of the policy had at a time of day. known is false if it didn't exist then.
func (f *filter) keepAt(p *catalogfsm.Policy, limit string, wall int64) (keep int64, known bool) {
	var doc *api.Policy
	for _, r := range p.Revisions() {
		if r.Document == nil {
			continue
		}
		doc = r.Document // if the history doesn't go back far enough, its oldest entry is the best guess
		// At is rounded down to seconds.
		if at, err := time.Parse(time.RFC3339, r.At); err != nil || at.UnixNano() < wall {
			break
		}
		if r.Change == api.PolicyCreated {
			return 0, false
		}
	}
	if doc == nil {
		return 0, false
	}
	if f.set.Policy != doc.Name && doc.Anonymous != nil {
		doc = policy.AnonymousPart(doc)
	}
	i := slices.IndexFunc(doc.Limits, func(l api.Limit) bool { return l.Name == limit })
	if i < 0 {
		return 0, false
	}
	return doc.Limits[i].Keep, true
}
