package peers

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestLagCountsTimeAndNotEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ls := lags{self: "a", byGroup: map[uint32]*commits{}}
		lead := func(term, commit uint64) {
			time.Sleep(time.Second)
			ls.record(&Status{Replicas: []ReplicaStatus{{Group: 1, Term: term, Commit: commit, Serving: true}}})
		}
		want := func(what string, dispatched uint64, verdict lag) {
			t.Helper()
			testutil.Equal(t, what, ls.judge("a", 1, dispatched, time.Now()), verdict)
		}
		lead(1, 5000)
		want("after a start", 4000, lag{behind: true})
		testutil.Equal(t, "a peer, by the first mark", ls.judge("b", 1, 4000, time.Now()), lag{})
		for commit := uint64(10_000); commit <= 50_000; commit += 5000 {
			lead(1, commit)
		}
		want("0.4 s", 48_000, lag{caughtUp: true})
		want("2 s", 40_000, lag{})
		want("4 s", 30_000, lag{behind: true})
		want("2 s again", 40_000, lag{behind: true})
		want("0.4 s again", 48_000, lag{caughtUp: true})

		time.Sleep(time.Minute)
		want("without a leader", 48_000, lag{caughtUp: true})
		lead(1, 350_000)
		want("after it was cut off", 50_000, lag{behind: true})
		lead(2, 349_000)
		lead(1, 360_000)
		want("after the loss of entries, and a late status", 349_000, lag{caughtUp: true})
	})
}
