package batcher

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/breaker"
	"github.com/rlstore/rlstore/internal/pipeline/multibudget"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/background"
	"github.com/rlstore/rlstore/internal/wire"
)

// fakeCluster responds according to a test's script. Keys belong to shard 1, unless the test has moved them.
type fakeCluster struct {
	*Senders
	t *testing.T

	mu     sync.Mutex
	script []response        // for the next attempts; after that, they succeed
	sent   []string          // for each batch that went out, its sequence number and keys, such as "1:a,b"
	acked  []uint64          // for each of those batches, the highest sequence number it acknowledges
	shards map[string]uint32 // by key
}

// response says how an attempt ends. The zero value applies the batch.
type response struct {
	connect  time.Duration // passes before the first byte
	wait     time.Duration // passes after it
	noConn   bool          // nothing goes out
	lost     bool          // there is no response
	batch    api.Code      // a node rejects the batch
	items    api.Code      // each operation gets this error
	byNode   bool          // that reply doesn't come from the shard
	replayed bool          // that reply is the stored one
	shard    uint32        // that it comes from, if not 1
}

// withCluster runs test in virtual time.
func withCluster(t *testing.T, script []response, test func(*testing.T, *fakeCluster)) {
	synctest.Test(t, func(t *testing.T) {
		f := &fakeCluster{t: t, script: script, shards: map[string]uint32{}}
		f.Senders = &Senders{Cluster: f, Tasks: background.NewGroup(), MaxInFlight: 1, RetryFor: time.Minute}
		defer f.Tasks.Close()
		test(t, f)
	})
}

func (f *fakeCluster) Home(policy string, op *wire.Op) Home {
	return Home{Slot: uint16(f.Shard(policy, op))}
}

func (f *fakeCluster) Shard(_ string, op *wire.Op) uint32 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return max(1, f.shards[op.Key])
}

func (f *fakeCluster) move(key string, shard uint32) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.shards[key] = shard
}

func (f *fakeCluster) Reroute(context.Context, uint32, error, bool) {}

// NewBreaker returns a breaker that neither opens nor probes during a test.
func (f *fakeCluster) NewBreaker(_ uint32, probe func() error) *breaker.Breaker {
	now := func() time.Duration { return 0 }
	return breaker.New(f.Tasks, breaker.Config{Delay: 24 * time.Hour, Probe: probe, Now: now})
}

func (f *fakeCluster) Send(_ context.Context, _ uint32, r Request) (*wire.Reply, error) {
	var next response
	f.mu.Lock()
	if len(f.script) > 0 {
		next, f.script = f.script[0], f.script[1:]
	}
	f.mu.Unlock()
	if time.Sleep(next.connect); next.noConn {
		return nil, errors.New("connection refused")
	}
	if !r.Begin() {
		return nil, ErrStopped
	}
	b, err := wire.DecodeBatch(r.Body)
	if err != nil {
		return nil, err
	}
	f.record(b)
	switch time.Sleep(next.wait); {
	case next.lost:
		return nil, errors.New("connection reset")
	case next.batch != "":
		return nil, api.NewProblem(next.batch, "scripted")
	}
	return wire.DecodeReply(next.reply(b))
}

func (f *fakeCluster) record(b *wire.Batch) {
	var keys []string
	for _, op := range b.All() {
		keys = append(keys, op.Key)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	f.sent = append(f.sent, fmt.Sprintf("%d:%s", b.Session.Seq, strings.Join(keys, ",")))
	f.acked = append(f.acked, b.Session.Acked)
}

// reply returns a reply to b. Each result that is not an error has the cost of its operation as its Remaining.
func (r response) reply(b *wire.Batch) []byte {
	commit := api.Commit{Shard: max(1, r.shard), Index: 1}
	limits := []wire.Limit{{Name: "l", Rate: 1, PerNS: 1e9, Burst: 9}}
	sets := [][]byte{wire.AppendLimitSet(nil, &wire.LimitSet{Policy: "p", Limits: limits})}
	if r.byNode {
		commit, sets = api.Commit{}, nil
	}
	reply := wire.BeginReply(nil, b.N, commit)
	for _, op := range b.All() {
		res := wire.Result{Status: wire.StatusAllowed, Limits: []wire.LimitValues{{Remaining: op.Cost}}}
		if r.items != "" {
			res = wire.Result{Status: wire.StatusError, Code: r.items}
		}
		reply = wire.AppendResult(reply, &res)
	}
	if reply = wire.FinishReply(reply, 0, sets); r.replayed {
		wire.MarkReplayed(reply)
	}
	return reply
}

// take starts a take. The function that it returns waits for at most d, and describes the outcome.
func (f *fakeCluster) take(key string) (outcome func(d time.Duration) string) {
	result, cost := "", int64(len(key))
	c := &Call{Items: []Item{{Request: multibudget.Request{Policy: "p", Op: wire.Op{Key: key, Cost: cost}}}}}
	c.Receive = func(_ *Item, resp multibudget.Response) {
		res := &resp[0]
		if result = string(res.Code); res.Status == wire.StatusAllowed && res.Limits[0].Remaining == cost {
			result = "allowed"
		}
	}
	f.Start(c, time.Now())
	return func(d time.Duration) string {
		if !c.Wait(f.t.Context(), d) {
			c.Stop(context.DeadlineExceeded)
		}
		switch failure := c.Items[0].Failure; {
		case failure == nil:
			return result
		case failure.MaybeApplied:
			return "unknown"
		case failure.Rejection != nil:
			return "rejected"
		}
		return "not applied"
	}
}

func (f *fakeCluster) wantSent(want string) {
	f.t.Helper()
	time.Sleep(time.Hour) // for anything that goes out late
	f.mu.Lock()
	defer f.mu.Unlock()
	testutil.Equal(f.t, "sent", strings.Join(f.sent, " "), want)
}
