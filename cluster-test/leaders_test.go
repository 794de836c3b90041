package clustertest

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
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
	const moves = 30
	moved := 0
	for range moves {
		shard := uint32(rng.IntN(2) + 1)
		through, to := c.nodes[rng.IntN(3)], c.nodes[rng.IntN(3)]
		var done api.TransferResponse
		err := retry(func() error {
			return through.call("POST", fmt.Sprintf("/v1/cluster/shards/%d/transfer", shard), api.TransferRequest{To: to.ID}, &done)
		})
		switch p := (*api.Problem)(nil); {
		case errors.As(err, &p) && p.Code == api.Conflict && strings.Contains(p.Detail, "last attempt failed"):
			continue // the previous transfer timed out on a slow machine, so the shard is backing off
		case err != nil || done.Leader != to.ID || done.Shard != shard:
			t.Fatalf("move shard %d to %s through %s: %+v, %v", shard, to.ID, through.ID, done, err)
		}
		moved++
		l.waitForAnswers(t, 10)
	}
	t.Logf("%d of %d moves", moved, moves)
	if moved == 0 {
		t.Error("no leader has moved")
	}
	l.finish(t)
	c.checkCharges(t, h, p, keys...)
}
