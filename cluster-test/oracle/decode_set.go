package oracle

import (
	"encoding/binary"
	"fmt"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// decodeSet reads a set of limits.
func decodeSet(raw []byte) (*Set, error) {
	c := cursor{b: raw}
	s := &Set{Policy: c.text(), Revision: c.uvarint()}
	n := c.uvarint()
	flags := n >> 7
	if n &= 0x7f; n > 64 || flags&^0xef != 0 || flags&3 == 3 {
		return nil, fmt.Errorf("it has %d limits and the flags %#x", n, flags)
	}
	s.shadow, s.Off = flags&1 != 0, flags&2 != 0
	for range n {
		l := Limit{Name: c.text(), Algorithm: wire.Algorithm(c.fixed(1)), Rate: c.positive(), Per: c.positive(), Burst: c.positive()}
		s.Limits = append(s.Limits, l)
	}
	if flags&4 != 0 {
		zone, err := decodeZone(&c)
		if err != nil {
			return nil, err
		}
		for i := range s.Limits {
			if l := &s.Limits[i]; l.Algorithm == wire.FixedWindow {
				l.zone = zone
			}
		}
	}
	if flags&8 != 0 {
		decodeModes(&c, s)
	}
	if flags&32 != 0 {
		s.maxKeys = c.positive()
		c.bad = c.bad || s.maxKeys == 0
	}
	if flags&64 != 0 {
		s.Pool = int(c.fixed(1))
		c.bad = c.bad || s.Pool == 0 || s.keyLimits() < 1
	}
	if flags&128 != 0 {
		for i := range s.Limits {
			l := &s.Limits[i]
			l.unit, l.warnAt = c.text(), uint8(c.fixed(1))
			s.warns = s.warns || l.warnAt > 0 && l.Algorithm != wire.Concurrency
		}
	}
	switch {
	case c.bad:
		return nil, errTruncated
	case len(c.b) > 0:
		return nil, errTrailing
	}
	s.complete()
	return s, nil
}

// decodeModes reads the mode and failure rule, which don't matter for takes in the log.
func decodeModes(c *cursor, s *Set) {
	both := c.fixed(1)
	mode, unavailable := both&0x0f, both>>4
	if both == 0 || mode > 2 || unavailable > 2 {
		c.bad = true
	}
	s.Mode = wire.Mode(mode)
	if mode > 0 {
		ms := c.positive()
		c.bad = c.bad || ms == 0
		if mode == 1 {
			s.LeaseTTL = ms
		}
	}
	if unavailable > 0 {
		c.positive()
	}
}

// decodeZone reads the clock changes of a time zone.
func decodeZone(c *cursor) (zone []api.ZoneShift, err error) {
	n, at := c.uvarint(), int64(0)
	if n < 1 || n > wire.MaxZoneShifts {
		return nil, fmt.Errorf("its time zone has %d shifts", n)
	}
	for range n {
		at += int64(c.uvarint() & (1<<40 - 1))
		offset, k := binary.Varint(c.b)
		if k <= 0 {
			return nil, errTruncated
		}
		c.bytes(uint64(k))
		zone = append(zone, api.ZoneShift{at, offset})
	}
	return zone, wire.CheckZone(zone)
}
