package client_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func TestEachRequestOfABatchHasItsOwnError(t *testing.T) {
	c := rltest.New(t, apiPolicy).Client()
	ctx := longDeadline(t)
	rs, err := c.TakeBatch(ctx, []client.Request{
		{Policy: "api", Key: "a"}, {Policy: "nope", Key: "b"}, {Policy: "api", Key: ""},
		{Policy: "api", Key: "a", Cost: 5}, {Key: "c", Limits: []api.Limit{{Name: "x", Rate: 3, Per: api.Duration(time.Second), Burst: 3}}},
		{Policy: "api", Key: "d", Limits: []api.Limit{{Rate: 3, Per: 1}}},
	})
	if err != nil || len(rs) != 6 {
		t.Fatalf("got %+v, %v; want 6 results", rs, err)
	}
	for i, want := range []error{nil, client.ErrUnknownPolicy, client.ErrInvalidRequest, nil, nil, client.ErrInvalidRequest} {
		if !errors.Is(rs[i].Err, want) || want == nil && !rs[i].Allowed {
			t.Errorf("result %d: got %+v, want the error %v", i, rs[i], want)
		}
	}
	if rs[0].Remaining != 999 || rs[3].Remaining != 994 || rs[4].Limit != 3 {
		t.Errorf("results %+v, want 999 and 994 left for key a, and limit 3 for c", rs)
	}
}

func TestLargeTakeBatchKeepsOrder(t *testing.T) {
	c := rltest.New(t, "{name: big, limits: [{rate: 1000000, per: 1s}]}").Client()
	reqs := make([]client.Request, 23_456)
	for i := range reqs {
		reqs[i] = client.Request{Policy: "big", Key: fmt.Sprintf("user:%d", i%100)}
	}
	rs, err := c.TakeBatch(longDeadline(t), reqs)
	if err != nil || len(rs) != len(reqs) {
		t.Fatalf("got %v, %v; want %d results", len(rs), err, len(reqs))
	}
	for i, r := range rs {
		if r.Err != nil || r.Key != reqs[i].Key || r.Remaining != 1_000_000-int64(i/100)-1 {
			t.Fatalf("result %d: got %+v, want take number %d of %s", i, r, i/100+1, reqs[i].Key)
		}
	}
	if rs, err := c.TakeBatch(longDeadline(t), nil); len(rs) != 0 || err != nil {
		t.Errorf("empty batch: got %+v, %v; want no results", rs, err)
	}
}

func TestAtomicBatchNeedsOneShard(t *testing.T) {
	f := newFake(t, 2, 4)
	c := f.client(t)
	ctx := longDeadline(t)
	var atomics atomic.Int32
	f.inject(func(_ int, b *wire.Batch) *fault {
		if b.Atomic {
			atomics.Add(1)
		}
		return nil
	})
	takeBoth := func(a, b string) ([]client.BatchResult, error) {
		return c.TakeBatch(ctx, []client.Request{{Policy: "api", Key: a}, {Policy: "api", Key: b}}, client.Atomic())
	}
	_, err := takeBoth(f.keyIn(1, 1), f.keyIn(2, 1))
	if !errors.Is(err, client.ErrCrossShard) || !strings.Contains(err.Error(), "shards 1 and 2") {
		t.Errorf("got %v, want ErrCrossShard that names both shards", err)
	}
	if _, err := takeBoth("{u}a", ""); !errors.Is(err, client.ErrInvalidRequest) {
		t.Errorf("got %v, want ErrInvalidRequest", err)
	}
	if _, err := c.TakeBatch(ctx, make([]client.Request, api.MaxBatch+1), client.Atomic()); !errors.Is(err, client.ErrInvalidRequest) {
		t.Errorf("got %v, want ErrInvalidRequest", err)
	}
	rs, err := takeBoth("{u}a", "{u}b")
	testutil.Must(t, err)
	testutil.Equal(t, "both are allowed", rs[0].Allowed && rs[1].Allowed, true)
	testutil.Equal(t, "atomic batches sent", atomics.Load(), 2)
}

// Keys in other shards must not count as moved, or the client would requeue the batch in a busy loop.
func TestCrossShardAtomicBatchBacksOffWhileConnectionsAreRefused(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const maxAttempts = 20 // in one second
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		f := newInMemoryFake(t, 1, 2)
		var attempts atomic.Int32
		refuseBatches := roundTripper(func(r *http.Request) (*http.Response, error) {
			if r.Method == http.MethodGet {
				return f.RoundTrip(r)
			}
			if attempts.Add(1) > maxAttempts {
				cancel() // a busy loop would keep the bubble's time from advancing
			}
			return nil, syscall.ECONNREFUSED
		})
		c := newClient(t, []string{f.nodes[0].URL}, withTransport(refuseBatches))

		requests := []client.Request{{Policy: "api", Key: f.keyIn(1, 0)}, {Policy: "api", Key: f.keyIn(2, 0)}}
		results, err := c.TakeBatch(ctx, requests, client.Atomic())
		if err != nil || !errors.Is(results[0].Err, client.ErrUnavailable) {
			t.Errorf("got %+v, %v; want results with ErrUnavailable", results, err)
		}
		if n := attempts.Load(); n < 2 || n > maxAttempts {
			t.Errorf("got %d attempts, want 2 to %d", n, maxAttempts)
		}
	})
}
