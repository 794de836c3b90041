package oracle

import (
	"slices"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file models the windows in which a key's usage is recorded. The rules are in docs/usage-reference.md.

// Meter says under which name, and in which windows, a key's usage is recorded.
type Meter struct {
	Name    string
	Follows string // the key's limit that takes its place, or ""
	Lends   bool   // from format 5 on, a take that waits counts in the window in which its wait ends
	windows Limit  // only the calendar, keep and the burst that its rows show are set
}

func newMeter(name, follows string, per int64, startsOn int, keep, limit int64, zone []api.ZoneShift) Meter {
	m := Meter{name, follows, true, Limit{Algorithm: wire.FixedWindow, Per: per, Burst: limit, keep: keep, zone: zone}}
	if per == 0 {
		m.windows.startsOn = startsOn
	}
	return m
}

// AsMeter returns the meter that a fixed window would have with the longest keep.
func (l *Limit) AsMeter() Meter {
	m := newMeter(l.Name, l.Name, l.Per, l.startsOn, api.MaxKeep, l.Burst, l.zone)
	m.Lends = l.lends()
	return m
}

// ownMeters returns a meter for each of the key's limits with keep.
func (s *LimitSet) ownMeters() (meters []Meter) {
	for _, l := range s.Limits[:s.keyLimits()] {
		if l.keep > 0 {
			meters = append(meters, newMeter(l.Name, l.Name, l.Per, l.startsOn, l.keep, l.Burst, l.zone))
			meters[len(meters)-1].Lends = l.lends()
		}
	}
	return meters
}

// inherit gives the limits of an override the meters of their policy.
func (s *LimitSet) inherit(policy []Meter) {
	meters, limits := slices.Clone(policy), s.Limits[:s.keyLimits()]
	taken := map[string]bool{} // the names of limits that have a meter
	for _, m := range meters {
		taken[m.Name] = true
	}
	for i := range meters {
		m := &meters[i]
		k := slices.IndexFunc(limits, func(l Limit) bool { return l.Name == m.Name })
		if k < 0 { // it may have another name
			k = slices.IndexFunc(limits, func(l Limit) bool {
				return l.Algorithm == wire.FixedWindow && l.Per == m.windows.Per && !taken[l.Name]
			})
		}
		if m.Follows, m.Lends = "", true; k < 0 {
			continue
		}
		l := &limits[k]
		m.Follows, m.Lends, taken[l.Name] = l.Name, l.lends(), true
		m.windows.keep, m.windows.Burst = max(m.windows.keep, l.keep), l.Burst
		if l.startsOn != 0 && m.windows.Per == 0 {
			m.windows.startsOn = l.startsOn
		}
	}
	s.Meters = append(meters, slices.DeleteFunc(s.ownMeters(), func(m Meter) bool { return taken[m.Name] })...)
}

// records reports whether takes with these limits count as usage.
func (s *LimitSet) records() bool { return len(s.Meters) > 0 && !s.Off && s.Action == wire.NoAction }

// Window returns the bounds of the window that contains a time of day.
func (m *Meter) Window(wall int64) (start, end int64) {
	end, _ = m.windows.windowAfter(wall, 1)
	return m.windows.windowOf(wall), end
}

// windowsEnd returns when the first of the current windows of the meters ends, as a time of day.
func (s *LimitSet) windowsEnd(wall int64) int64 {
	first := int64(maxWall)
	for _, m := range s.Meters {
		_, end := m.Window(wall)
		first = min(first, end)
	}
	return first
}

// WindowsEnd returns when the first of the current windows of the operation's meters ends, as a time of day.
func (p *Place) WindowsEnd() int64 { return p.Op.Set.windowsEnd(p.at.wall) }

// SameWindows reports whether both meters have the same windows at all times.
func (m *Meter) SameWindows(o *Meter) bool {
	return m.windows.Per == o.windows.Per && m.windows.sameCalendar(&o.windows)
}

// Keeps reports whether what was used at one time of day is still kept at another.
func (m *Meter) Keeps(used, now int64) bool {
	return m.windows.windowsUntil(used, now) <= m.windows.keep
}

// Cost returns how much a price counts as usage.
func (m *Meter) Cost(p Price) int64 {
	if cost, named := p.lookup(m.Follows); named {
		return cost
	}
	cost, _ := p.lookup(m.Name)
	return cost
}

func (m Meter) same(o Meter) bool {
	return m.Name == o.Name && m.Follows == o.Follows && m.windows.same(&o.windows)
}
