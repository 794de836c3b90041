package fsm

// moment is a cluster time with the time of day, both in nanoseconds. Only fixed windows use
// the time of day. It is cluster time plus an offset, which the leader corrects, forward or
// back, when a majority of the members' clocks disagrees with it.
type moment struct {
	now  uint64
	wall int64 // from 0 to maxWall
}

const (
	maxWall   = 1 << 62   // the year 2116, so that sums fit 64 bits
	maxOffset = 1<<62 - 1 // so that its sum with a stamp fits 64 bits
)

const millisecond = 1_000_000 // in nanoseconds

// moment returns the moment of the last entry.
func (s *state) moment() moment {
	return moment{s.stamp, clampWall(int64(min(s.stamp, maxWall)) + s.wallOffset)}
}

// shiftTo returns the moment at another cluster time, assuming no clock correction in between.
func (m moment) shiftTo(now uint64) moment {
	return moment{now, clampWall(m.wall + int64(now-m.now))}
}

func clampWall(wall int64) int64 { return min(max(wall, 0), maxWall) }

// micros rounds nanoseconds up to microseconds.
func micros(ns uint64) uint64 {
	us := ns / 1000
	if ns%1000 != 0 {
		us++
	}
	return us
}

func expired(stamp, now, window uint64) bool { return now-stamp >= window }
