package algorithm

import "github.com/rlstore/rlstore/fsm/calendar"

// Moment pairs a cluster time with the time of day, both in nanoseconds. Only fixed windows use
// the time of day, which is cluster time plus an offset. The leader corrects the offset, in either
// direction, when a majority of the members' clocks disagree with the time of day.
type Moment struct {
	Now  uint64
	Wall int64 // from 0 to calendar.MaxTime
}

// ShiftTo returns the moment at another cluster time, assuming no clock correction in between.
func (m Moment) ShiftTo(now uint64) Moment {
	return Moment{now, ClampWall(m.Wall + int64(now-m.Now))}
}

// ClampWall limits a time of day to the range of the calendar.
func ClampWall(wall int64) int64 { return min(max(wall, 0), calendar.MaxTime) }
