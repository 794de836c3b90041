package limiter

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

const (
	withoutPool = "{limits: [{rate: 100, per: 1h}]}"
	withPool    = "{limits: [{rate: 100, per: 1h}], pool: [{rate: 1000, per: 1h}]}"
)

// The shard of the pool of the policy "api", and another one with one of its keys.
var (
	poolShard = shardOf[api.Slot("api")]
	keyShard  = poolShard%3 + 1
	movingKey = keyIn(keyShard, 0)
)

func TestANumberedBatchIsChargedOnceAcrossAChangeOfItsPool(t *testing.T) {
	for name, docs := range map[string][2]string{"added": {withoutPool, withPool}, "removed": {withPool, withoutPool}} {
		runInBubble(t, name, func(t *testing.T, c *fakeCluster) {
			batch := func(seq uint64) *wire.Batch {
				return inSession(batchOf(take("api", movingKey), peek("api", movingKey)), seq)
			}
			c.putPolicy("api", docs[0])
			c.n1.ask(batch(1)).want("allowed 99, state 99")
			c.putPolicy("api", docs[1])
			for _, n := range c.nodes {
				n.ask(batch(1)).want("allowed 99 again, state 99 again")
			}
			c.n1.ask(batch(2)).want("allowed 99, state 99") // in a new bucket
			c.n2.ask(batch(2)).want("allowed 99 again, state 99 again")
		})
	}
}

func TestOnlyPossibleRetriesAskTheFormerShard(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.putPolicy("api", withPool)
		c.n1.run(take("api", movingKey).id("r1"))
		c.putPolicy("api", withoutPool)
		c.setLeader(poolShard, "")

		c.n1.run(take("api", movingKey), take("api", movingKey).id("r1"), take("small", movingKey).id("r2")).
			want("allowed 99, no-leader, allowed 2")
		c.n1.ask(inSession(batchOf(take("small", movingKey), take("api", movingKey).id("r1")), 1)).want("failed: no-leader")
		c.putPolicy("api", "{limits: [{rate: 100, per: 1h}], on_unavailable: open}")
		if a := c.n1.run(take("api", movingKey).id("r1")); a.err != nil || a.source(0) != api.SourceOpen {
			t.Errorf("got %q, want the failure rule", a)
		}
		c.moved = nil // the answers have expired
		c.n1.run(take("api", movingKey).id("r3")).want("allowed 98")
	})
}

func TestATakeOnItsWayFollowsAChangeOfItsPool(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.setLeader(keyShard, "")
		done := make(chan answer)
		go func() { done <- c.n1.run(take("api", movingKey)) }()
		synctest.Wait()
		c.putPolicy("api", withPool)
		start := time.Now()
		(<-done).want("allowed 99")
		if c.applied(poolShard) != 1 || time.Since(start) > maxRetryWait {
			t.Errorf("the pool's shard has %d takes after %v", c.applied(poolShard), time.Since(start))
		}
	})
}

func TestOnlyANodeCanSendARecall(t *testing.T) {
	b := batchOf(take("api", k1))
	b.Recall = true
	if _, err := wire.DecodeBatch(wire.AppendBatch(nil, b)); err == nil {
		t.Error("a caller's recall was accepted")
	}
}
