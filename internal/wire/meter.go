package wire

import (
	"encoding/binary"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire/codec"
)

// Meter says how a key's usage is recorded: under which name, in which windows, and for how long. Each limit with keep
// has one. A key keeps the meters of its policy even if its override has other limits.
type Meter struct {
	Name     string // of its rows
	PerNS    int64  // 0 for a month
	StartsOn uint8  // see [Limit]
	Keep     int64
	Limit    int64  // what its rows show as the limit
	Follows  string // the key's limit that it describes; "" if the key has none
}

// OwnMeters returns a meter for each of a key's limits that has keep.
func (s *LimitSet) OwnMeters() (meters []Meter) {
	for _, l := range s.Limits[:len(s.Limits)-s.PoolLimits] {
		if l.Keep > 0 && l.Algorithm.Traits().Calendar {
			meters = append(meters, Meter{l.Name, l.PerNS, l.StartsOn, l.Keep, l.Burst, l.Name})
		}
	}
	return meters
}

// AllMeters returns the meters of a key with these limits. A set from a reply has none.
func (s *LimitSet) AllMeters() []Meter {
	if s.Meters != nil {
		return s.Meters
	}
	return s.OwnMeters()
}

// WindowStep returns [Windows.Step] for some meters.
func WindowStep(meters []Meter) int64 {
	step := int64(15 * time.Minute) // time zones differ by multiples of this
	for _, m := range meters {
		for per := m.PerNS; per != 0; {
			step, per = per, step%per
		}
	}
	return step
}

// Windows tells a process that decides takes from memory when the windows of a key's usage end. Times of day and
// durations are in nanoseconds.
type Windows struct {
	Now  int64 // the cluster's time at the result's commit
	End  int64 // when the first of the current windows ends; a lease ends with it
	Step int64 // every window ends at a multiple of this, so tokens between two multiples belong together

	Restore uint64 // the id of the shard's last restore, or 0; leases from before it must end
}

// maxMeters allows for all limits of a policy and of an override.
const maxMeters = 32

func appendMeters(dst []byte, meters []Meter) []byte {
	dst = append(dst, byte(len(meters)))
	for _, m := range meters {
		dst = binary.AppendUvarint(codec.AppendString(dst, m.Name), uint64(m.PerNS))
		dst = binary.AppendUvarint(append(dst, m.StartsOn), uint64(m.Keep))
		dst = codec.AppendString(binary.AppendUvarint(dst, uint64(m.Limit)), m.Follows)
	}
	return dst
}

func readMeters(r *codec.Reader) []Meter {
	meters := make([]Meter, r.Number(1, maxMeters))
	for i := range meters {
		meters[i] = Meter{
			Name: r.Text(), PerNS: r.Number(0, maxNumber), StartsOn: uint8(r.Number(0, 31)),
			Keep: r.Number(1, api.MaxKeep), Limit: r.Number(0, api.MaxCost), Follows: r.Text(),
		}
	}
	return meters
}
