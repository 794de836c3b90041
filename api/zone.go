package api

import "fmt"

// ZoneShift is a clock change of a time zone: its Unix time in seconds, and the new offset in
// seconds east of UTC. In a list, the first one has time 0 but also applies to earlier times, and
// the last one applies forever.
type ZoneShift [2]int64

// At returns the Unix time of the clock change in seconds.
func (z ZoneShift) At() int64 { return z[0] }

// Offset returns the new offset in seconds east of UTC.
func (z ZoneShift) Offset() int64 { return z[1] }

// Limits on a time zone's clock changes.
const (
	MaxZoneShifts = 128
	maxZoneAt     = 1 << 33       // the year 2242, which still fits into 64 bits as nanoseconds
	maxZoneOffset = 4 * 24 * 3600 // enough to count windows from 1970-01-01 instead of a Monday
)

// CheckZone returns an error if a list of clock changes is invalid.
func CheckZone(zone []ZoneShift) error {
	if len(zone) > MaxZoneShifts {
		return fmt.Errorf("too many clock changes: %d; the maximum is %d", len(zone), MaxZoneShifts)
	}
	for i, z := range zone {
		inOrder := i == 0 && z.At() == 0 || i > 0 && z.At() > zone[i-1].At()
		if !inOrder || z.At() > maxZoneAt || z.Offset() < -maxZoneOffset || z.Offset() > maxZoneOffset {
			return fmt.Errorf("invalid clock change %v at index %d", z, i)
		}
	}
	return nil
}
