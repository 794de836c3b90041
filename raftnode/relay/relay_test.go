package relay

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/raftnode/peers"
)

func TestANodeReportsOnlyWhatIsNewEvenIfItsClockIsAhead(t *testing.T) {
	const atStart, last = 100, 2 * maxSeen
	holder, reported := New(func([]api.Event, time.Time) {}), 0
	for i := range uint64(last) {
		holder.Applied(Entry{Shard: 1, Position: Position{1, i + 1}, Events: make([]api.Event, 1)}, false)
	}
	r := New(func([]api.Event, time.Time) { reported++ })
	for _, process := range []string{"first", "restarted"} {
		r.Fetch(&peers.Status{
			ProcessID: process, EventEntries: holder.Count(),
			Replicas: []peers.ReplicaStatus{{Group: 1, Serving: true, LastCommand: atStart}},
		}, func(skip uint64) (Page, error) { return holder.Page(skip), nil })
		testutil.Equal(t, "reported entries", reported, last-atStart)
	}
}
