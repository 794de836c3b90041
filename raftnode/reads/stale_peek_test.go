package reads

import (
	"context"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func (n *node) peek(ctx context.Context, key string) ([]byte, time.Duration, error) {
	return n.StalePeek(ctx, 1, wire.Op{Kind: wire.Peek, Key: key, Cost: 1}, n.c.set())
}

// wantTakeSeen checks that a stale peek in shard 1 sees the take of [cluster.fill]. It returns the peek's age.
func (n *node) wantTakeSeen(t *testing.T, key string) time.Duration {
	t.Helper()
	encoded, age, err := n.peek(t.Context(), key)
	testutil.Must(t, err)
	reply, err := wire.DecodeReply(encoded)
	testutil.Must(t, err)
	var result wire.Result
	_, err = reply.Next(&result)
	testutil.Must(t, err)
	testutil.Equal(t, "the tokens and credits that are left", result.Limits[0].Remaining, 9+5)
	return age
}

func TestAStalePeekHasTheAgeOfTheReplicaThatAnswers(t *testing.T) {
	c := newCluster(t)
	key := c.fill(1, 1)[0]
	c.n2.shards[1].age = -1
	c.n3.shards[1].age = time.Hour

	testutil.Equal(t, "the age on a holder", c.n3.wantTakeSeen(t, key), time.Hour)
	c.wantAsked("")
	testutil.Between(t, "the age with the call", c.n1.wantTakeSeen(t, key), time.Hour+1, time.Hour+time.Minute)
	c.wantAsked("n2 n3")
}

func TestAStalePeekFollowsAKeyIntoAChildThatIsNotInTheSlotMap(t *testing.T) {
	c := newCluster(t)
	c.fill(1, 100)
	c.fork()
	c.n1.wantTakeSeen(t, c.keysIn(3, 1)[0])
}

func TestAFailedReadIsNeverOfUnknownOutcome(t *testing.T) {
	c := newCluster(t)
	c.breakNodes(c.n2, c.n3, c.n4)
	_, _, err := c.n1.peek(briefly(t), c.keysIn(1, 1)[0])
	wantProblem(t, err, api.NoLeader, "could not read shard 1 from node n4")
}

func TestAMalformedPeekIsRefused(t *testing.T) {
	c := newCluster(t)
	s, _ := c.n2.Shard(1)
	var b wire.Batch
	b.Add(wire.Op{Kind: wire.Peek, Key: "k", Cost: 1})
	for _, req := range []peekRequest{{Op: b.Ops[:1]}, {Op: b.Ops, Slot: api.Slots}} {
		_, err := c.n2.stalePeekAsAssignedNode(s, req)
		wantProblem(t, err, api.InvalidRequest, "malformed")
	}
}
