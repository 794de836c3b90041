package policy

import (
	"testing"

	"github.com/rlstore/rlstore/internal/wire"
)

func FuzzParseExternal(f *testing.F) {
	f.Add(wire.ExternalName(wire.RedisPolicy, wire.Limit{Rate: 3, PerNS: 1e9, Burst: 3}))
	weekly := wire.Limit{Algorithm: wire.FixedWindow, Rate: 5, PerNS: 7 * int64(day), Burst: 5}
	f.Add(wire.ExternalName(wire.EnvoyPolicy, weekly))
	f.Add(wire.RedisPolicy + " 9 -1 0x10")
	f.Fuzz(func(t *testing.T, name string) {
		if !wire.IsExternal(name) {
			return
		}
		set, err := ParseExternal(name)
		if err != nil {
			return
		}
		if _, rest, err := wire.CutLimitSet(set.Encoded); err != nil || len(rest) != 0 {
			t.Errorf("accepted as %+v, which a shard can't decode: %v", set.LimitSet, err)
		}
	})
}
