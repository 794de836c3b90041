package group

import (
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// flooded is a state machine with 200,000 buckets that last for 100 seconds, and its leader's pace.
type flooded struct {
	*testing.T
	machine    *fsm.Machine
	pace       sweepPace
	index, now uint64
	keys       int
	site       *policy.Set
}

func oneToken(name string, per time.Duration, maxKeys int64) *policy.Set {
	limits := []wire.Limit{{Name: "l", Rate: 1, PerNS: int64(per), Burst: 1}}
	return policy.NewSet(wire.LimitSet{Policy: name, Revision: 1, MaxKeys: maxKeys, Limits: limits})
}

func flood(t *testing.T) *flooded {
	f := &flooded{T: t, machine: fsm.New(1, fsm.Options{}), site: oneToken("site", 100*time.Second, 200_000)}
	f.apply(fsm.EncodeSlots(0, 1, []api.SlotRange{{To: api.Slots - 1, Shard: 1}}))
	for range 200 {
		f.takeNewKeys(f.site, 1000)
	}
	return f
}

func (f *flooded) apply(entry []byte) {
	f.index++
	header.SetFormat(entry, header.Newest)
	_, err := f.machine.Apply(f.index, entry)
	testutil.Must(f, err)
}

func (f *flooded) takeNewKeys(set *policy.Set, n int) {
	var batch wire.Batch
	for range n {
		f.keys++
		batch.Add(wire.Op{Kind: wire.Take, PolicyIndex: batch.AddPolicy(set.Policy), Key: fmt.Sprint(f.keys), Cost: 1})
	}
	var entry fsm.EntryWriter
	entry.Reset()
	entry.Add(&batch, []*policy.Set{set})
	f.apply(entry.Seal(f.now))
}

// run lets new keys arrive for some seconds, and counts the ticks.
func (f *flooded) run(seconds int, set *policy.Set, keysPerSecond int) (ticks int) {
	for range seconds {
		f.now += uint64(time.Second)
		f.takeNewKeys(set, keysPerSecond)
		f.pace.run(f.machine, false, func() error {
			ticks++
			f.apply(fsm.EncodeTick(f.now))
			return nil
		})
	}
	return ticks
}

func TestAFloodDoesNotFillAnotherPolicy(t *testing.T) {
	f := flood(t)
	f.run(30, oneToken("api", time.Second, 1000), 100)
	testutil.Between(t, "the keys of 3,000 that overflow", f.machine.Stats().Overflowed, 0, 300)

	f.now += uint64(100 * time.Second)
	f.pace = sweepPace{overflowed: f.machine.Stats().Overflowed} // as with a new leader
	f.run(7, oneToken("other", time.Second, 0), 1)
	testutil.Between(t, "the buckets soon after the flood's have expired", f.machine.Stats().Buckets, 0, 10)
}

func TestTicksBackOffUntilAFloodsBucketsExpire(t *testing.T) {
	f := flood(t)
	f.run(19, f.site, 1)
	testutil.Between(t, "the ticks in 80 seconds", f.run(80, f.site, 1), 1, 20)
	f.run(7, f.site, 1)
	testutil.Between(t, "the buckets 6 seconds after they have expired", f.machine.Stats().Buckets, 0, 200)
}
