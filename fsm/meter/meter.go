// Package meter defines the name and the windows under which a key's usage is recorded. Meters belong to a limit set,
// and the ledger stores their rows.
package meter

import (
	"cmp"

	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/formats"
)

// Window is the time that a row covers. All fields are times of day.
type Window struct {
	Start, End int64 // End is excluded
	NextEnd    int64 // until then, it counts as the previous window
	Until      int64 // when it is no longer kept
}

// Contains reports whether a time of day is in the window.
func (w *Window) Contains(wall int64) bool { return w.Start <= wall && wall < w.End }

// Mark identifies the row in which something was recorded, among those of its key and meter.
type Mark struct {
	// Number differs from those of the key's earlier rows, and changes with each reset. A mark with the number 0 fits
	// any row.
	Number  uint32
	Imports uint32 // how often an import had set the row
}

// Meter is a decoded [wire.Meter].
type Meter struct {
	wire.Meter
	ID         uint16 // see wire.MeterID
	LimitIndex int    // of the limit that it follows in its set, or -1

	// These are from format 5 on.
	HasParts   bool // its rows know how their tokens were paid
	HasCredits bool // it follows the limit with credits
	IsBrief    bool // that limit has no keep, so a row is listed only while it is current; see [Brief]

	HasStretches bool // see [formats.Stretches]

	// Allowances is set if an override has given its limit another period, so that its rows can't say what an allowance
	// has left. The rows of that meter do, and are never listed.
	Allowances *Meter

	calendar calendar.Calendar
	last     Window // caches WindowAt
}

// New returns a meter whose windows follow a time zone.
func New(m wire.Meter, limitIndex int, zone *calendar.Zone, format uint8) Meter {
	l := algorithm.New(wire.Limit{Algorithm: wire.FixedWindow, PerNS: m.PerNS, StartsOn: m.StartsOn}, zone, format)
	return Meter{
		Meter: m, ID: wire.MeterID(m.Name), LimitIndex: limitIndex, HasParts: formats.Postings.In(format), calendar: l.Calendar(),
		HasStretches: formats.Stretches.In(format),
	}
}

// Brief returns a meter for a limit that has credits but no keep. Its rows stay for a little while, because a late
// refund must know what their windows have used: for one more window, or for short ones up to 16 in ten minutes.
func Brief(l *wire.Limit, limitIndex int, zone *calendar.Zone, format uint8) Meter {
	const tenMinutes = 600_000_000_000
	m := wire.Meter{Name: l.Name, PerNS: l.PerNS, StartsOn: l.StartsOn, Keep: 1, Limit: l.Burst, Follows: l.Name}
	if l.PerNS != 0 {
		m.Keep = min(max(1, tenMinutes/l.PerNS), 16)
	}
	brief := New(m, limitIndex, zone, format)
	brief.IsBrief = true
	return brief
}

// Former returns a meter of which only the name is known. That is enough to find the rows of a key, but not to add any.
func Former(name string) *Meter {
	return &Meter{Meter: wire.Meter{Name: name, Follows: name}, LimitIndex: -1}
}

// OfAllowances returns the meter whose rows have one allowance each: m.Allowances, or else m.
func (m *Meter) OfAllowances() *Meter { return cmp.Or(m.Allowances, m) }

// IsFormer reports whether m is from [Former].
func (m *Meter) IsFormer() bool { return m.Keep == 0 }

// Equal reports whether two meters record alike.
func (m *Meter) Equal(other *Meter) bool {
	return m.Meter == other.Meter && m.IsBrief == other.IsBrief && m.calendar.Zone.Equal(other.calendar.Zone)
}

// WindowAt returns the window that contains a time of day. The result is valid until the next call.
func (m *Meter) WindowAt(wall int64) *Window {
	if m.last.Contains(wall) {
		return &m.last
	}
	after := func(windows int64) int64 {
		if start, ok := m.calendar.NthStart(wall, windows); ok {
			return start
		}
		return calendar.MaxTime + 1
	}
	kept := m.Keep + 1
	if m.PerNS == 0 { // a date in the oldest kept month may be one window further back for keys with another billing day
		kept++
	}
	m.last = Window{m.calendar.Start(wall), after(1), after(2), after(kept)}
	return &m.last
}

// EndAt returns the end of the window that contains a time of day. Unlike [Meter.WindowAt], it changes nothing.
func (m *Meter) EndAt(wall int64) int64 {
	end, _ := m.calendar.NthStart(wall, 1)
	return end
}
