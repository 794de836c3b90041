package batcher

import (
	"fmt"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/membucket"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func TestWhatAReplySaysAboutItsNumber(t *testing.T) {
	var b wire.Batch
	b.Add(probeOf(0))
	b.Add(probeOf(0))
	for r, want := range map[response]Verdict{
		{items: api.TooManyRequests}:                 NoRoom,
		{items: api.TooManyRequests, replayed: true}: NoEffect,
		{items: api.SessionStale}:                    Stale,
		{items: api.NotFound}:                        NoEffect,
		{items: api.NotFound, replayed: true}:        NoEffect,
		{replayed: true}:                             Replayed,
		{}:                                           Unclassified,
	} {
		reply, err := wire.DecodeReply(r.reply(&b))
		testutil.Must(t, err)
		testutil.Equal(t, fmt.Sprintf("%+v", r), VerdictOf(*reply), want)
	}
}

func TestAProbeThatLeavesTheNumberUnusedSettlesNothing(t *testing.T) {
	responses := script{{items: api.TooManyRequests}, {wait: 2 * time.Second, replayed: true}}
	withCluster(t, responses, func(t *testing.T, f *fakeCluster) {
		var numbers Numbers
		var outcome membucket.Outcome
		s := f.ForShard(1)
		s.Settle(Lost{Outcome: &outcome, Numbers: &numbers, Session: numbers.Next(), Ops: 1, Probe: probeOf(0)})
		time.Sleep(time.Second)
		testutil.Equal(t, "settled by the refusal", outcome.IsFinal(), false)
		time.Sleep(3 * time.Second)
		testutil.Equal(t, "settled by the saved reply", outcome.IsFinal(), true)
	})
}
