package client_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func TestSendsToTheLeader(t *testing.T) {
	f := newFake(t, 3, 1)
	c := f.client(t)
	expectAllowed(t, c, "k")
	f.locked(func() {
		if f.batches != 1 || f.direct != 1 || f.refreshes != 1 {
			t.Errorf("first take: %d batches, %d direct, %d refreshes; want 1 each", f.batches, f.direct, f.refreshes)
		}
	})
	f.setLeader(1, 0) // it was node 1
	expectAllowed(t, c, "k")
	expectAllowed(t, c, "k")
	f.locked(func() {
		if f.batches != 4 || f.direct != 4 || f.refreshes != 1 {
			t.Errorf("after the leader moved: %d batches, %d direct, %d refreshes; want one detour", f.batches, f.direct, f.refreshes)
		}
	})
}

func TestWithoutLeaderNothingIsForwarded(t *testing.T) {
	f := newFake(t, 3, 1)
	f.setLeader(1, -1)
	c := f.client(t)
	done := make(chan client.Decision, 1)
	go func() {
		d, _ := c.Take(context.Background(), "api", "k", 1)
		done <- d
	}()
	testutil.Eventually(t, "some attempts", func() bool { return f.batchCount() >= 3 })
	f.locked(func() {
		if f.direct != f.batches {
			t.Errorf("%d of %d attempts left it to a node to wait for a leader", f.batches-f.direct, f.batches)
		}
	})
	f.setLeader(1, 2)
	if d := <-done; !d.Allowed {
		t.Errorf("got %+v, want it allowed", d)
	}
}

func TestReachesLeaderThroughOtherNodes(t *testing.T) {
	f := newFake(t, 3, 1)
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l.Close()
	f.locked(func() { f.advertised = map[int]string{1: "http://" + l.Addr().String()} })
	c := f.client(t)
	for range 20 {
		expectAllowed(t, c, "k")
	}
	f.locked(func() {
		if f.charged["k"] != 20 || f.batches == f.direct {
			t.Errorf("charged %d in %d batches (%d direct); want 20, and some forwarded", f.charged["k"], f.batches, f.direct)
		}
	})
}

func TestDeadLeaderIsReplaced(t *testing.T) {
	f := newFake(t, 3, 1)
	c := f.client(t)
	expectAllowed(t, c, "k") // on node 1
	f.nodes[1].CloseClientConnections()
	f.nodes[1].Close()
	f.setLeader(1, 2)
	expectAllowed(t, c, "k")
	if n := f.spent("k"); n != 2 {
		t.Errorf("charged %d, want 2", n)
	}
}

// A cluster that was restored from a backup can have other shards. Its slot map has version 1 again.
func TestTakesFollowSlotMapChanges(t *testing.T) {
	f := newFake(t, 2, 2)
	c := f.client(t)
	a, b := f.keyIn(1, 1), f.keyIn(2, 1)
	expectAllowed(t, c, a)
	expectAllowed(t, c, b)
	// All keys move to shard 2.
	f.locked(func() {
		f.slots = api.SlotMap{Version: 1, Ranges: []api.SlotRange{{From: 0, To: api.Slots - 1, Shard: 2}}}
	})
	var wg sync.WaitGroup
	for range 20 {
		wg.Go(func() { expectAllowed(t, c, a) })
		wg.Go(func() { expectAllowed(t, c, b) })
	}
	wg.Wait()
	if f.spent(a) != 21 || f.spent(b) != 21 {
		t.Errorf("charged %d and %d, want 21 each", f.spent(a), f.spent(b))
	}
	// The keys are spread over three shards.
	f.locked(func() {
		f.slots = api.EvenSlotMap(3)
		f.shards[3] = &fakeShard{leader: 0, term: 1, sessions: map[[16]byte]*fakeSession{}}
	})
	reqs := make([]client.Request, 300)
	for i := range reqs {
		reqs[i] = client.Request{Policy: "api", Key: fmt.Sprintf("u:%d", i)}
	}
	rs, err := c.TakeBatch(longDeadline(t), reqs)
	if err != nil {
		t.Fatal(err)
	}
	for i, r := range rs {
		if r.Err != nil || f.spent(r.Key) != 1 || r.Commit.Shard != f.shardOf(r.Key) {
			t.Errorf("result %d: %+v; charged %d, want 1, by the key's new shard", i, r, f.spent(r.Key))
		}
	}
}

func TestMovedItemsAreSentAgain(t *testing.T) {
	f := newFake(t, 1, 1)
	var replies atomic.Int32
	f.handleBatch = func(w http.ResponseWriter, b *wire.Batch) bool {
		if replies.Add(1) > 1 {
			return false
		}
		reply := wire.BeginReply(nil, b.N, api.Commit{Shard: 1, Index: 1})
		for range b.N {
			reply = wire.AppendResult(reply, &wire.Result{Status: wire.StatusError, Code: api.NotLeader, Detail: "the slot has moved"})
		}
		w.Write(wire.FinishReply(reply, 0, nil))
		return true
	}
	c := f.client(t)
	expectAllowed(t, c, "k")
	if replies.Load() != 2 || f.spent("k") != 1 {
		t.Errorf("%d attempts, charged %d; want 2 and 1", replies.Load(), f.spent("k"))
	}
}

func TestMovedBatchWithUnknownOutcomeFails(t *testing.T) {
	f := newFake(t, 1, 2)
	c := f.client(t)
	k := f.keyIn(1, 1)
	expectAllowed(t, c, k)
	f.inject(func(int, *wire.Batch) *fault {
		return &fault{loseReply: true, then: func() {
			f.locked(func() {
				f.slots = api.SlotMap{Version: 1, Ranges: []api.SlotRange{{From: 0, To: api.Slots - 1, Shard: 2}}}
				f.fault = nil
			})
		}}
	})
	_, err := c.Take(longDeadline(t), "api", k, 1)
	if !errors.Is(err, client.ErrOutcomeUnknown) || errors.Is(err, context.DeadlineExceeded) {
		t.Errorf("got %v, want ErrOutcomeUnknown, not DeadlineExceeded", err)
	}
	if n := f.spent(k); n != 2 {
		t.Errorf("charged %d, want 2", n)
	}
}

func TestImpatientClientLeavesAFrozenLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newInMemoryFake(t, 3, 1)
		c := f.client(t, client.WithTimeout(100*time.Millisecond))
		mustTake(t, c, "api", "k") // on node 1
		f.inject(func(node int, _ *wire.Batch) *fault {
			if node == 1 {
				return &fault{wait: make(chan struct{})}
			}
			return nil
		})
		f.setLeader(1, 2)
		for began := time.Now(); time.Since(began) < 3*time.Second; time.Sleep(50 * time.Millisecond) {
			c.Take(t.Context(), "api", "k", 1)
		}
		mustTake(t, c, "api", "k")
	})
}
