package batcher

import (
	"context"
	"slices"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

// sessionLog records the session of each attempt.
type sessionLog struct {
	*fakeCluster
	mu       sync.Mutex
	attempts []wire.Session
}

func (l *sessionLog) Send(ctx context.Context, shard uint32, r Request) (*wire.Reply, error) {
	b, err := wire.DecodeBatch(r.Body)
	if err != nil {
		return nil, err
	}
	l.mu.Lock()
	l.attempts = append(l.attempts, b.Session)
	l.mu.Unlock()
	return l.fakeCluster.Send(ctx, shard, r)
}

func TestAStuckBatchHoldsUpNoOthers(t *testing.T) {
	for name, roundTrip := range map[string]time.Duration{"near": 0, "far": 80 * time.Millisecond} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, script{{wait: 50 * time.Second, lost: true}}, func(t *testing.T, f *fakeCluster) {
				log := &sessionLog{fakeCluster: f}
				f.Cluster, f.MaxInFlight = log, 2
				f.RoundTrip = func(uint32) time.Duration { return roundTrip }
				stuck := f.take("stuck")
				synctest.Wait()
				const others = 3 * maxUnacked
				for i := range others {
					if outcome := f.take("k")(2 * slowAfter); outcome != "allowed" {
						t.Fatalf("take %d: %s", i, outcome)
					}
				}
				testutil.Equal(t, "the stuck take", stuck(time.Minute), "allowed")
				testutil.Equal(t, "the next take", f.take("k")(time.Second), "allowed")

				first, retry, next := log.attempts[0], log.attempts[others+1], log.attempts[others+2]
				testutil.Equal(t, "the retry, which the shard must recognize", retry, first)
				testutil.Equal(t, "the batch that acknowledges it", next,
					wire.Session{ID: first.ID, Seq: maxUnacked + 1, Acked: maxUnacked})
				if slices.ContainsFunc(log.attempts[:others+1], func(s wire.Session) bool {
					return s.Seq-s.Acked > maxUnacked || s.ID == first.ID && s.Acked > 0
				}) {
					t.Error("a batch has acknowledged the stuck one, or got too far ahead of it")
				}
			})
		})
	}
}
