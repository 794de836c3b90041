package group

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func TestAnIdleShardTicksOnlyIfThatChangesSomething(t *testing.T) {
	const now, format = fsm.TickAfter, 2
	for name, tt := range map[string]struct {
		stats fsm.Stats
		want  bool
	}{
		"empty":              {fsm.Stats{Format: format}, false},
		"in an older format": {fsm.Stats{Format: format - 1, Timestamp: now}, true},
		"not idle for long":  {fsm.Stats{Format: format, Timestamp: 1, Buckets: 1}, false},
		"with a bucket":      {fsm.Stats{Format: format, Buckets: 1}, true},
		"with a request id":  {fsm.Stats{Format: format, RequestIDs: 1}, true},
		"with a session":     {fsm.Stats{Format: format, Sessions: 1}, true},
		"with a hold":        {fsm.Stats{Format: format, Holds: 1}, true},
		"with a settled one": {fsm.Stats{Format: format, SettledHolds: 1}, true},
	} {
		testutil.Equal(t, name, needsTick(tt.stats, now, format), tt.want)
	}
}

func TestAnIdleShardDeletesABucketThatIsFullAgain(t *testing.T) {
	t.Parallel()
	_, s := startAlone(t)
	set := policy.NewSet(wire.LimitSet{
		Policy: "p", Revision: 1, Limits: []wire.Limit{{Name: "l", Rate: 1, PerNS: int64(time.Second), Burst: 1}},
	})
	var batch wire.Batch
	batch.Add(wire.Op{Kind: wire.Take, PolicyIndex: batch.AddPolicy("p"), Key: "k", Cost: 1})
	var entry fsm.EntryWriter
	entry.Reset()
	entry.Add(&batch, []*policy.Set{set})
	_, _, err := s.Replica.Apply(t.Context(), entry.Seal(s.clusterTime.Now()))
	testutil.Must(t, err)
	testutil.Eventually(t, "the bucket is deleted", func() bool {
		s.clusterTime.Now() // lets time pass
		return s.Machine.Stats().Swept == 1
	})
}

func TestAShardLoadsOnlyTheChunksOfTheCurrentRestore(t *testing.T) {
	t.Parallel()
	catalog, s := startAlone(t)
	begin := func() uint64 {
		begun, err := catalog.Change(t.Context(), catalogfsm.Command{BeginRestore: &catalogfsm.BeginRestore{}})
		testutil.Must(t, err)
		testutil.Must(t, s.groups.AddRestoreChunk(t.Context(), s.ID, begun.Revision, 0, nil))
		return begun.Revision
	}
	first, second := begin(), begin()
	wantCode(t, "an earlier restore", s.groups.AddRestoreChunk(t.Context(), s.ID, first, 1, nil), api.Conflict)
	_, err := s.addChunkAsLeader(t.Context(), restoreChunk{ID: second + 1})
	wantCode(t, "a restore that the catalog doesn't know yet", err, api.NoLeader)
}
