package limiter

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/limiter/delivery"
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
		c.n1.ask(inSession(batchOf(take("small", movingKey), take("api", movingKey).id("r1")), 1)).
			want("allowed 1, no-leader")
		c.n1.ask(inSession(batchOf(take("api", movingKey)), 2)).want("failed: no-leader")
		first := inSession(batchOf(take("api", movingKey)), 3)
		first.IsFirst = true
		c.n1.ask(first).want("allowed 98")
		c.putPolicy("api", "{limits: [{rate: 100, per: 1h}], on_unavailable: open}")
		if a := c.n1.run(take("api", movingKey).id("r1")); a.err != nil || a.source(0) != api.SourceOpen {
			t.Errorf("got %q, want the failure rule", a)
		}
		c.moved = nil // the answers have expired
		c.n1.run(take("api", movingKey).id("r3")).want("allowed 97")
	})
}

// Each batch loses its reply, and is sent again after the last edit.
func TestANumberedBatchKeepsItsShapeWhateverItRecalls(t *testing.T) {
	key := keyIn(poolShard, 0) // it stays in its shard, so that it can share a batch with the pool
	runInBubble(t, "the edit follows its first attempt", func(t *testing.T, c *fakeCluster) {
		batch := inSession(batchOf(take("small", key), take("api", key).id("new")), 1)
		c.n1.ask(batch).want("allowed 2, allowed 99")
		c.putPolicy("api", withPool)
		if a := c.n2.ask(batch).want("allowed 2 again, allowed 99 again"); a.results[1].Duplicate {
			t.Error("a take that was sent once is a duplicate")
		}
	})
	runInBubble(t, "a recall is slow", func(t *testing.T, c *fakeCluster) {
		c.putPolicy("api", withPool)
		batch := func(seq uint64) *wire.Batch {
			return inSession(batchOf(take("small", key), take("api", movingKey).id("new")), seq)
		}
		c.injectFaults(keyShard, verySlowCommit)
		c.n1.ask(batch(1)).want("allowed 2, no-leader")
		c.n1.ask(batch(1)).want("allowed 2 again, not-leader again")
		c.n1.ask(batch(2)).want("allowed 1, allowed 99")
		time.Sleep(time.Minute) // for the slow commit
	})
	runInBubble(t, "the shard that skips a request has its answer", func(t *testing.T, c *fakeCluster) {
		c.putPolicy("api", withPool)
		c.n1.run(take("api", key).id("old")).want("allowed 99")
		c.moved = map[string]bool{"api": true}
		delete(c.sets, "api")
		batch := inSession(batchOf(take("api", key).id("old")), 1)
		c.n1.ask(batch).want("allowed 99 again")
		c.n2.ask(batch).want("not-leader again") // so the client sends it in a new batch
	})
	runInBubble(t, "only its first attempt recalls", func(t *testing.T, c *fakeCluster) {
		c.n1.run(take("api", movingKey).id("old").cost(30)).want("allowed 70")
		c.putPolicy("api", withPool)
		batch := inSession(batchOf(take("small", key), take("api", movingKey).id("old").cost(30), take("api", key)), 1)
		c.n1.ask(batch).want("allowed 2, allowed 70 again, allowed 99")
		c.n2.ask(batch).want("allowed 2 again, allowed 70 again, allowed 99 again")
		c.putPolicy("api", withoutPool)
		c.n3.ask(batch).want("allowed 2 again, not-leader again, allowed 99 again")
		c.n3.ask(inSession(batchOf(take("api", movingKey).id("old").cost(30)), 2)).want("allowed 70 again")
	})
}

// Until the slot map is published, a fork's parent seems to have both slots.
func TestARetryIsNotChargedAgainWhileAForkDividesItsSlots(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		key := keyIn(poolShard, 0)
		c.n1.run(take("api", key).id("r")).want("allowed 99")
		c.putPolicy("api", withPool)
		c.n1.run(take("api", key).id("r")).want("allowed 99 again")
		if !c.last.Batch().Recall { // the log rejects those after a fork; see group.Shard.admit
			t.Error("the retry went straight to the slot of the pool")
		}
	})
}

func TestRequestsOnTheirWayFollowAChangeOfTheirPool(t *testing.T) {
	for name, tc := range map[string]struct {
		batch *wire.Batch
		want  string
	}{
		"a take":          {batchOf(take("api", movingKey)), "allowed 99"},
		"a part":          {batchOf(take("small", keyIn(poolShard, 0)), take("api", movingKey)), "allowed 2, allowed 99"},
		"an atomic batch": {atomically(batchOf(take("api", movingKey))), "allowed 99"},
	} {
		runInBubble(t, name, func(t *testing.T, c *fakeCluster) {
			c.setLeader(keyShard, "")
			c.wantAfterEdit(tc.batch, withPool, tc.want)
		})
	}
	for name, batch := range map[string]*wire.Batch{
		"a recall":                       batchOf(take("api", movingKey).id("r")),
		"the recall of a numbered batch": inSession(batchOf(take("api", movingKey)), 1),
	} {
		runInBubble(t, name, func(t *testing.T, c *fakeCluster) {
			c.putPolicy("api", withPool)
			c.injectFaults(keyShard, refusedNoLeader)
			c.wantAfterEdit(batch, withoutPool, "allowed 99")
		})
	}
}

// wantAfterEdit edits the policy "api" while a batch waits for its next attempt. The batch must then be answered at once.
func (c *fakeCluster) wantAfterEdit(b *wire.Batch, doc, want string) {
	c.t.Helper()
	done := make(chan answer)
	go func() { done <- c.n1.ask(b) }()
	synctest.Wait()
	c.putPolicy("api", doc)
	start := time.Now()
	if (<-done).want(want); time.Since(start) > delivery.MaxRetryWait {
		c.t.Errorf("it took %v", time.Since(start))
	}
}

func TestOnlyANodeCanRecallOrSkip(t *testing.T) {
	recall, skipped := batchOf(take("api", k1)), take("api", k1)
	recall.Recall, skipped.Skipped = true, true
	for _, b := range []*wire.Batch{recall, batchOf(skipped)} {
		if _, err := wire.DecodeBatch(wire.AppendBatch(nil, b)); err == nil {
			t.Errorf("a caller could send %+v", b)
		}
	}
}
