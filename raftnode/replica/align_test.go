package replica

import (
	"context"
	"fmt"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/raftnode/clustertime"
)

// A cluster raises its format while the first leaders of its migrated shards are still aligning them.
func TestTheNextLeaderAlignsAMigratedShardAfterTheFormatWasRaised(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		shard := &shardFSM{t: t, machine: fsm.New(1, fsm.Options{}), afterApply: func() {}}
		r := leaderWithMachine(t, shard)
		r.cfg.Machine = Adapt(shard.machine)
		r.cfg.Format = func() uint8 { return header.Newest }
		r.cfg.ClusterTime = clustertime.NewTimekeeper(clustertime.NewSteadyClock(clustertime.WallClock))
		r.hooks = onServe{}

		testutil.Must(t, r.raft.Apply(fsm.EncodeSlots(0, 1, api.EvenSlotMap(1).Ranges), 0).Error())
		const keys = 400 // of each policy; enough for two chunks, each of which needs all limits
		for _, name := range []string{"p", "q"} {
			testutil.Must(t, r.raft.Apply(takesOfLongKeys(name, keys), 0).Error())
		}
		testutil.Must(t, r.log.SetUint64([]byte("Layout2Unaligned"), 1))

		firstTerm, loseLeadership := context.WithCancel(t.Context())
		shard.afterApply = loseLeadership
		testutil.Equal(t, "the first leader fails", r.prepare(firstTerm) != nil, true)
		synctest.Wait()

		testutil.Must(t, r.prepare(t.Context()))
		testutil.Equal(t, "the shard is aligned", shard.machine.Stats().LastRestoreID, 1)
		testutil.Equal(t, "its buckets", shard.machine.Stats().Buckets, 2*keys)
	})
}

func takesOfLongKeys(name string, keys int) (entry []byte) {
	var batch wire.Batch
	for i := range keys {
		batch.Add(wire.Op{Kind: wire.Take, Cost: 1, Key: fmt.Sprintf("%0500d", i)})
	}
	limits := wire.LimitSet{Policy: name, Limits: []wire.Limit{{Name: "a", Rate: 1, PerNS: 1e15, Burst: 5}}}
	var w fsm.EntryWriter
	w.Add(&batch, []*policy.Set{policy.NewSet(limits)})
	return w.Seal(0)
}

// shardFSM fails the test where a replica would halt.
type shardFSM struct {
	raft.MockFSM
	t          *testing.T
	machine    *fsm.Machine
	afterApply func()
}

func (f *shardFSM) Apply(l *raft.Log) any {
	if _, err := f.machine.Apply(l.Index, l.Data); err != nil {
		f.t.Errorf("the replica would halt at entry %d: %v", l.Index, err)
	}
	f.afterApply()
	return nil
}
