package fsm

import (
	"github.com/rlstore/rlstore/fsm/algorithm"
	"github.com/rlstore/rlstore/fsm/calendar"
)

const maxOffset = 1<<62 - 1 // so that its sum with a stamp fits in 64 bits

const millisecond = 1_000_000 // in nanoseconds

// moment returns the moment of the last entry.
func (s *state) moment() algorithm.Moment { return momentAt(s.stamp, s.wallOffset) }

func momentAt(stamp uint64, wallOffset int64) algorithm.Moment {
	return algorithm.Moment{Now: stamp, Wall: algorithm.ClampWall(int64(min(stamp, calendar.MaxTime)) + wallOffset)}
}

func expired(stamp, now, window uint64) bool { return now-stamp >= window }
