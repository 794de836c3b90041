//go:build check

package clustertest

import (
	"testing"
)

func TestMovingLeadersFailsNoTake(t *testing.T) {
	t.Parallel()
	rng := newRand(t)
	c := startCluster(t, nil) // a shared cluster would stop balancing its leaders for a while
	p := c.putTokens(t, 1_000_000)
	h, cl := newHistory(p), c.client(t)
	keys := []string{keyIn(1, "moving"), keyIn(2, "moving")}
	l := startLoad(t, cl, h, p.Name, keys, 8)
	l.waitForAnswers(t, 20)
	for range 8 {
		for _, key := range keys {
			through, to := c.nodes[rng.IntN(3)], c.others(c.leaderOf(t, key))[rng.IntN(2)]
			c.moveLeader(t, shardOf(key), through, to)
			l.waitForAnswers(t, 10)
		}
	}
	c.moveLeader(t, 1, c.nodes[0], c.leader(t, 1)) // moving a shard to its own leader is not an error
	l.finish(t)
	c.checkCharges(t, h, p, keys...)
}
