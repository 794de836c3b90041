package client_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/test/identity"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
)

func TestEachRequestOfABatchHasItsOwnError(t *testing.T) {
	c := rltest.New(t, apiPolicy).Client()
	inline := []api.Limit{{Name: "x", Rate: 3, Per: api.Duration(time.Second), Burst: 3}}
	tests := []struct {
		request   client.Request
		err       error
		remaining int64
	}{
		{client.Request{Policy: "api", Key: "a"}, nil, 999},
		{client.Request{Policy: "nope", Key: "b"}, client.ErrUnknownPolicy, 0},
		{client.Request{Policy: "api", Key: ""}, client.ErrInvalidRequest, 0},
		{client.Request{Policy: "api", Key: "a", Cost: 5}, nil, 994},
		{client.Request{Key: "c", Limits: inline}, nil, 2},
		{client.Request{Policy: "api", Key: "d", Limits: inline}, client.ErrInvalidRequest, 0},
	}
	var requests []client.Request
	for _, tc := range tests {
		requests = append(requests, tc.request)
	}
	results, err := c.TakeBatch(longDeadline(t), requests)
	testutil.Must(t, err)
	testutil.Equal(t, "results", len(results), len(tests))
	for i, tc := range tests {
		what := fmt.Sprint("result ", i)
		testutil.ErrorIs(t, what, results[i].Err, tc.err)
		testutil.Equal(t, what+" is allowed", results[i].Allowed, tc.err == nil)
		testutil.Equal(t, what+" has left", results[i].Remaining, tc.remaining)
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

func TestNoPartOfALargeBatchIsSentAfterOneHasTimedOut(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		f.next(fault{delay: time.Second}, silence)
		reqs := slices.Repeat([]client.Request{{Policy: "api", Key: "k"}}, 3*api.MaxBatch)
		rs, err := f.client(client.WithTimeout(1500*time.Millisecond)).TakeBatch(t.Context(), reqs)
		testutil.Must(t, err)
		wantError(t, "the first part", rs[0].Err)
		wantError(t, "the second part", rs[api.MaxBatch].Err, client.ErrOutcomeUnknown, context.DeadlineExceeded)
		wantError(t, "the third part", rs[2*api.MaxBatch].Err, client.ErrUnavailable)
	})
}

// The cluster answers each part in time, so there is no outage, even if all parts together outlast the timeout.
func TestFallbacksDoNotDecideALargeBatchThatTakesLong(t *testing.T) {
	withStore(t, rules, func(t *testing.T, store *rltest.Store) {
		transport := slow(store, 300*time.Millisecond)
		c := newClient(t, []string{"n0"}, withTransport(transport), client.WithTimeout(time.Second))
		_, err := c.Peek(longDeadline(t), "open", "k")
		testutil.Must(t, err)
		reqs := slices.Repeat([]client.Request{{Policy: "open", Key: "k"}}, 3*api.MaxBatch)
		for name, ctx := range map[string]context.Context{"with a deadline": longDeadline(t), "without": t.Context()} {
			rs, err := c.TakeBatch(ctx, reqs)
			testutil.Must(t, err)
			for i := 0; i < len(rs); i += api.MaxBatch {
				testutil.Equal(t, fmt.Sprint(name, ": the source of result ", i), rs[i].Source, api.SourceStore)
			}
		}
	})
}

func takeBoth(ctx context.Context, c *client.Client, a, b string) ([]client.BatchResult, error) {
	return c.TakeBatch(ctx, []client.Request{{Policy: "api", Key: a}, {Policy: "api", Key: b}}, client.Atomic())
}

func TestAtomicBatchNeedsOneShard(t *testing.T) {
	f := newFake(t)
	c, ctx := f.client(), longDeadline(t)
	_, err := takeBoth(ctx, c, keyIn(1), keyIn(2))
	wantError(t, "two shards", err, client.ErrCrossShard)
	_, err = takeBoth(ctx, c, "{u}a", "")
	wantError(t, "an invalid request", err, client.ErrInvalidRequest)
	_, err = c.TakeBatch(ctx, make([]client.Request, api.MaxBatch+1), client.Atomic())
	wantError(t, "too many requests", err, client.ErrInvalidRequest)
	rs, err := takeBoth(ctx, c, "{u}a", "{u}b")
	testutil.Must(t, err)
	testutil.Equal(t, "both are allowed", rs[0].Allowed && rs[1].Allowed, true)
	testutil.Equal(t, "two atomic batches were sent", len(f.batches()) == 2 && f.batches()[1].Atomic, true)
}

// Keys in other shards must not count as moved, or the client would submit the batch again in a busy loop.
func TestCrossShardAtomicBatchBacksOffWithoutALeader(t *testing.T) {
	withFake(t, func(t *testing.T, f *fake) {
		const maxAttempts = 20 // in one second
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		f.setLeader(-1)
		f.inject(func(int, *wire.Batch) fault {
			if len(f.received) > maxAttempts {
				cancel() // a busy loop would keep the bubble's time from advancing
			}
			return fault{}
		})
		rs, err := takeBoth(ctx, f.client(), keyIn(1), keyIn(2))
		testutil.Must(t, err)
		wantError(t, "first result", rs[0].Err, client.ErrUnavailable, context.DeadlineExceeded)
	})
}

func TestDecideDoesNotLetATakeFromMemoryOvertakeARefund(t *testing.T) {
	c := rltest.New(t, "{name: api, limits: [{rate: 100, per: 1h}], mode: soft}").Client()
	mustTake(t, c, "api", "k")
	answers := adapter.StoreOf(c).Decide(t.Context(), identity.Admin{}, []adapter.Request{
		{Policy: "api", Op: wire.Op{Kind: wire.Refund, Key: "k", Cost: 1}},
		{Policy: "api", Op: wire.Op{Kind: wire.Take, Key: "k", Cost: 100}},
	})
	if a := answers[1]; a.Err != nil || !a.Allowed {
		t.Errorf("a take of the whole burst after a refund: got %+v, want it allowed", a)
	}
}

func TestDecideChargesPerLimitCosts(t *testing.T) {
	c := rltest.New(t, "{name: llm, limits: [{name: tokens, rate: 100, per: 1h}]}").Client()
	take := wire.Op{Kind: wire.Take, Key: "k", Cost: 1, Costs: wire.NewCosts(map[string]int64{"tokens": 30})}
	got := adapter.StoreOf(c).Decide(t.Context(), identity.Admin{}, []adapter.Request{{Policy: "llm", Op: take}})[0]
	if got.Err != nil || got.Remaining != 70 {
		t.Errorf("got %+v, want 70 tokens left", got)
	}
}
