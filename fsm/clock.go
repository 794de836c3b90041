package fsm

import (
	"encoding/binary"
	"errors"
)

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

// moment returns the moment of the last entry.
func (s *state) moment() moment {
	return moment{s.stamp, clampWall(int64(min(s.stamp, maxWall)) + s.offset)}
}

// to returns the moment of another cluster time, as if the clock had never been corrected.
func (m moment) to(now uint64) moment {
	return moment{now, clampWall(m.wall + int64(now-m.now))}
}

func clampWall(wall int64) int64 { return min(max(wall, 0), maxWall) }

// decodeClock reads the body of an entry made by [EncodeClock].
func decodeClock(body []byte) (offset int64, err error) {
	if len(body) != 8 {
		return 0, errors.New("the offset of the clock does not have 8 bytes")
	}
	offset = int64(binary.LittleEndian.Uint64(body))
	if offset < -maxOffset || offset > maxOffset {
		return 0, errors.New("the offset of the clock is out of range")
	}
	return offset, nil
}
