package limiter

import (
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

const autoPolicy = "{limits: [{rate: 1, per: 1h, burst: 1000000}], mode: auto, lease_ttl: 1s, hot_keys: [named]}"

// wantFrom sends takes of a key, a millisecond apart. All must be allowed, and at least want of them by source.
func (n *fakeNode) wantFrom(source, key string, want, takes int) {
	n.t.Helper()
	got := n.sources(take("auto", key), takes, time.Millisecond)
	if got[source] < want || got["lease"]+got["store"] != takes {
		n.t.Errorf("%s allowed %v, want %d takes, at least %d of them by %s", n.id, got, takes, want, source)
	}
}

func TestPromotedKeysAreLeasedUntilTheyCoolDown(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.putPolicy("auto", autoPolicy)
		leader, follower := c.n1, c.n2
		leader.wantFrom("store", k1, 2*takesToPromote, 2*takesToPromote) // the queue is empty
		c.waiting = busyQueueLength
		leader.sources(take("auto", k1), takesToPromote+10, time.Millisecond)
		leader.wantFrom("lease", k1, 90, 100)

		// Another node learns it from the leader's answers.
		c.waiting = 0
		follower.wantFrom("lease", k1, 90, 100)
		follower.wantFrom("store", keyIn(1, 1), 100, 100)

		// The overload is over, but the takes go on.
		for _, pause := range []time.Duration{20 * time.Millisecond, 2 * time.Millisecond} {
			c.waiting = busyQueueLength
			leader.sources(take("auto", k1), 2*takesToPromote, time.Millisecond)
			c.waiting = 0
			var wg sync.WaitGroup
			for _, n := range []*fakeNode{leader, follower} {
				wg.Go(func() {
					takes := int((promotionDuration - 2*time.Second) / pause)
					testutil.Between(t, "leased takes", n.sources(take("auto", k1), takes, pause)["lease"], takes-20, takes)
					n.sources(take("auto", k1), int(3*time.Second/pause), pause)
					testutil.Equal(t, "strict takes", n.sources(take("auto", k1), 500, pause)["store"], 500)
				})
			}
			wg.Wait()
		}
	})
}

func TestLargeBatchesAreAnOverloadOnlyIfTheyKeepComing(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.putPolicy("auto", autoPolicy)
		batch := slices.Repeat([]namedOp{take("auto", k1)}, 1000)
		c.n1.run(batch...)
		c.n1.wantFrom("store", k1, 100, 100)
		for range busyBatches {
			c.n1.run(batch...)
		}
		c.n1.wantFrom("lease", k1, 90, 100)
	})
}

func TestKeysNamedByPolicyAreHotAtOnce(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.putPolicy("auto", autoPolicy)
		for _, n := range c.nodes {
			n.wantFrom("lease", "named", 90, 100)
		}
		a := c.n1.ask(inSession(batchOf(take("auto", "named")), 1))
		testutil.Equal(t, "the mode that a session learns", a.Sets[0].Mode, wire.ModeLeased)
		testutil.Equal(t, "its source", a.source(0), "store")
	})
}

func TestNumberOfPromotedKeysIsLimited(t *testing.T) {
	var h promotedKeys
	for i := range 2 * maxPromotedKeys {
		h.mark(1, bucketID{"p", string(rune('a' + i))})
	}
	if n := len(h.until); n != maxPromotedKeys {
		t.Errorf("%d keys are hot, want %d", n, maxPromotedKeys)
	}
	later, next := 2*promotionDuration, bucketID{"p", "next"}
	h.mark(later, next)
	if !h.isPromoted(later, next) {
		t.Error("keys that have gone silent leave no room for new ones")
	}
}
