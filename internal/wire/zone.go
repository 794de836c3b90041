package wire

import (
	"encoding/binary"
	"fmt"

	"github.com/rlstore/rlstore/api"
)

// Limits on a time zone's clock changes.
const (
	MaxZoneShifts = 128
	maxZoneAt     = 1 << 33       // the year 2242, which still fits into 64 bits as nanoseconds
	maxZoneOffset = 4 * 24 * 3600 // enough to count windows from 1970-01-01 instead of a Monday
)

// CheckZone returns an error if a list of clock changes is invalid.
func CheckZone(zone []api.ZoneShift) error {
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

func appendZone(dst []byte, zone []api.ZoneShift) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(zone)))
	before := int64(0)
	for _, z := range zone {
		dst = binary.AppendUvarint(dst, uint64(z.At()-before))
		dst = binary.AppendVarint(dst, z.Offset())
		before = z.At()
	}
	return dst
}

func readZone(r *Reader) []api.ZoneShift {
	zone := make([]api.ZoneShift, r.Number(1, MaxZoneShifts))
	at := int64(0)
	for i := range zone {
		at += r.Number(0, maxNumber)
		zone[i] = api.ZoneShift{at, r.Varint()}
	}
	if err := CheckZone(zone); err != nil {
		r.Fail(err)
	}
	return zone
}
