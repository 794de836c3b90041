package ledger

import (
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/calendar"
	"github.com/rlstore/rlstore/internal/wire"
)

// Window is the time that a row covers. All fields are times of day.
type Window struct {
	Start, End int64 // End is excluded
	NextEnd    int64 // until then, it counts as the previous window
	Until      int64 // when it is no longer kept
}

func (w *Window) contains(wall int64) bool { return w.Start <= wall && wall < w.End }

// Meter is a decoded [wire.Meter].
type Meter struct {
	wire.Meter
	calendar calendar.Calendar
	last     Window // caches WindowAt
}

// NewMeter returns a meter whose windows follow a time zone.
func NewMeter(m wire.Meter, zone *calendar.Zone, format uint8) Meter {
	l := algorithm.New(wire.Limit{Algorithm: wire.FixedWindow, PerNS: m.PerNS, StartsOn: m.StartsOn}, zone, format)
	return Meter{Meter: m, calendar: l.Calendar()}
}

// Equal reports whether two meters record alike.
func (m *Meter) Equal(other *Meter) bool {
	return m.Meter == other.Meter && m.calendar.Zone.Equal(other.calendar.Zone)
}

// WindowAt returns the window that contains a time of day. The result is valid until the next call.
func (m *Meter) WindowAt(wall int64) *Window {
	if m.last.contains(wall) {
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
