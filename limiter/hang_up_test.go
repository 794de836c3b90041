package limiter

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
)

// The quiet key waits for its shard, and so holds back the answer for the hot one.
func TestASoftBatchCountsOnceIfItsCallerHangsUpAndSendsItAgain(t *testing.T) {
	for _, f := range []fault{claimedForever, appliedInSilence} {
		for hangUps := 1; hangUps <= 3; hangUps++ {
			runInBubble(t, fmt.Sprint(f, "/", hangUps), func(t *testing.T, c *fakeCluster) {
				busy, quiet := k1, keyIn(1, 1)
				c.n2.warm("soft", busy)
				c.injectFaults(1, slices.Repeat([]fault{f}, hangUps+1)...)
				ops := []namedOp{
					take("soft", busy).cost(5).id(api.DisposableID + "a"),
					take("soft", quiet).cost(7).id(api.DisposableID + "b"),
				}
				for attempt, isAnswered := 0, false; !isAnswered; attempt++ {
					ctx, hangUp := context.WithCancel(t.Context())
					if attempt < hangUps {
						time.AfterFunc(50*time.Millisecond, hangUp)
					}
					c.n2.askWith(ctx, batchOf(ops...), Options{ErrorsAsResults: true})
					isAnswered = ctx.Err() == nil // early, if a sync has met one of the faults
					hangUp()
				}
				time.Sleep(20 * time.Second) // too short for a token's refill
				c.n1.stalePeek("soft", busy).want("state 85")
				c.n1.stalePeek("soft", quiet).want("state 93")
			})
		}
	}
}

func TestASoftTakeCountsOnceIfOnlyItsAbandonedAttemptReachesTheShard(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		op := take("soft", k1).cost(7).id(api.DisposableID + "a")
		c.injectFaults(1, appliedInSilence)
		ctx, hangUp := context.WithCancel(t.Context())
		time.AfterFunc(50*time.Millisecond, func() {
			c.removeLeaders()
			hangUp()
		})
		c.n2.askWith(ctx, batchOf(op), Options{ErrorsAsResults: true})
		c.n2.run(op).want("allowed 93 by soft")
		c.setLeader(1, "n1")
		time.Sleep(20 * time.Second)
		c.n1.stalePeek("soft", k1).want("state 93")
	})
}
