package client_test

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestTakePeekAndResetReportTheBucketState(t *testing.T) {
	c := rltest.New(t, apiPolicy).Client()
	ctx := longDeadline(t)

	d, err := c.Take(ctx, "api", "user:42", 10)
	testutil.Must(t, err)
	want := client.Decision{Allowed: true, Cost: 10, State: client.State{
		Policy: "api", Key: "user:42",
		LimitName: "burst", Limit: 1000, Remaining: 990, ResetAfter: 10 * time.Millisecond, Window: time.Second,
		Rate: 1000, Per: time.Second,
		Mode: "strict", Source: "store", PolicyRevision: apiRevision, Commit: d.Commit,
	}}
	if !reflect.DeepEqual(d, want) {
		t.Errorf("got  %+v\nwant %+v", d, want)
	}
	if want := shardOf("user:42"); d.Commit.Index == 0 || d.Commit.Shard != want {
		t.Errorf("got commit %+v, want an entry of shard %d", d.Commit, want)
	}

	if d, err = c.Take(ctx, "api", "user:42", 1000); err != nil || d.Allowed {
		t.Errorf("a take of more than is left: %+v, %v; want a denial without an error", d, err)
	}
	if d.RetryAfter != 10*time.Millisecond || d.Remaining != 990 {
		t.Errorf("denial %+v, want a wait of 10ms and 990 left", d)
	}

	s, err := c.Peek(ctx, "api", "user:42")
	testutil.Must(t, err)
	testutil.Equal(t, "tokens in a peek", s.Remaining, 990)
	testutil.Equal(t, "limits", len(s.Limits), 1)
	testutil.Equal(t, "limit", s.Limits[0].Name, "burst")
	if err := c.Reset(ctx, "api", "user:42"); err != nil {
		t.Error(err)
	}
	if s, err = c.Peek(ctx, "api", "user:42"); err != nil || s.Remaining != 1000 {
		t.Errorf("peek after a reset: got %+v, %v; want 1000 left", s, err)
	}
}

func TestInvalidTakeFailsWithOneKindOfError(t *testing.T) {
	c := rltest.New(t, apiPolicy).Client()
	ctx := longDeadline(t)

	for _, tc := range []struct {
		policy, key string
		cost        int64
		want        error
	}{
		{"nope", "user:1", 1, client.ErrUnknownPolicy},
		{"api", "user:1", 1001, client.ErrCostExceedsBurst},
		{"api", "user:1", 0, client.ErrInvalidRequest},
		{"api", "", 1, client.ErrInvalidRequest},
		{"api", "user\n", 1, client.ErrInvalidRequest},
		{"", "user:1", 1, client.ErrInvalidRequest},
	} {
		_, err := c.Take(ctx, tc.policy, tc.key, tc.cost)
		wantError(t, fmt.Sprint(tc), err, tc.want)
		testutil.Equal(t, fmt.Sprint(tc, " has a problem"), errors.As(err, new(*api.Problem)), true)
	}
	_, err := c.Take(ctx, "api", "k", 1, client.TTL(time.Second))
	wantError(t, "a take with a TTL", err, client.ErrInvalidRequest)
}

func TestRefundIsAppliedOnce(t *testing.T) {
	c := rltest.New(t, apiPolicy).Client()
	ctx := longDeadline(t)
	d, err := c.Take(ctx, "api", "k", 100)
	testutil.Must(t, err)
	if _, err = c.Take(ctx, "api", "k", 50); err != nil {
		t.Fatal(err)
	}
	for range 3 {
		testutil.Must(t, c.Refund(ctx, d))
	}
	testutil.Equal(t, "left after refunding one decision three times", remaining(t, c, "api", "k"), 950)
	r, err := c.RefundN(ctx, "api", "k", 70)
	if err != nil || r.Refunded != 50 || r.Remaining != 1000 {
		t.Errorf("got %+v, %v; want 50 refunded and 1000 left", r, err)
	}
}

func TestRefundOfADenialSendsNothing(t *testing.T) {
	link := &link{next: rltest.New(t, apiPolicy)}
	c := newClient(t, []string{"http://store"}, withTransport(link))
	wantAllowed(t, c, "k")
	denied, err := c.Take(t.Context(), "api", "k", 1000)
	if err != nil || denied.Allowed {
		t.Fatalf("got %+v, %v; want a denial", denied, err)
	}
	before := link.requests.Load()
	if err := c.Refund(t.Context(), denied); err != nil || link.requests.Load() != before {
		t.Errorf("got %v after %d requests, want success without a request", err, link.requests.Load()-before)
	}
}

func TestRefundWorksWithInlineLimits(t *testing.T) {
	c := rltest.New(t, apiPolicy).Client()
	ctx := longDeadline(t)
	limits := client.Inline(api.Limit{Name: "x", Rate: 5, Per: api.Duration(time.Second), Burst: 5})
	d, err := c.Take(ctx, "", "k2", 2, limits)
	testutil.Must(t, err)
	testutil.Equal(t, "left after the take", d.Remaining, 3)
	testutil.Must(t, c.Refund(ctx, d))
	s, err := c.Peek(ctx, "", "k2", limits)
	testutil.Must(t, err)
	testutil.Equal(t, "left after the refund", s.Remaining, 5)
}

func TestEmptyKeyAndLowCostAreExplained(t *testing.T) {
	c := rltest.New(t, apiPolicy).Client()
	for want, r := range map[string]client.Request{
		"key must not be empty":             {Cost: 1},
		"cost is 0; it must be at least 1":  {Key: "k"},
		"cost is -2; it must be at least 1": {Key: "k", Cost: -2},
	} {
		errs := map[string]error{}
		_, errs["Take"] = c.Take(t.Context(), "api", r.Key, r.Cost)
		_, errs["RefundN"] = c.RefundN(t.Context(), "api", r.Key, r.Cost)
		_, errs["Reserve"] = c.Reserve(t.Context(), "api", r.Key, r.Cost)
		_, errs["Explain"] = c.Explain(t.Context(), "api", r.Key, r.Cost)
		for method, err := range errs {
			if !errors.Is(err, client.ErrInvalidRequest) || !strings.Contains(err.Error(), want) {
				t.Errorf("%s: got %v, want ErrInvalidRequest with %q", method, err, want)
			}
		}
	}
}

func TestTakeOnNodeChargesOnceIfAResponseIsLost(t *testing.T) {
	store := rltest.New(t, apiPolicy)
	lost := false
	c := newClient(t, []string{"n0"}, withTransport(roundTripper(func(r *http.Request) (*http.Response, error) {
		resp, err := store.RoundTrip(r)
		if err == nil && !lost {
			lost = true
			resp.Body.Close()
			return nil, io.ErrUnexpectedEOF
		}
		return resp, err
	})))
	d, err := adapter.RemoteOf(c).TakeOnNode(longDeadline(t), api.TakeRequest{Policy: "api", Key: "k"})
	testutil.Must(t, err)
	testutil.Equal(t, "reported as a duplicate", d.Duplicate, false)
	testutil.Equal(t, "tokens left", remaining(t, store.Client(), "api", "k"), 999)
}

func TestExplainRejectsOptionsThatItWouldIgnore(t *testing.T) {
	c := rltest.New(t, apiPolicy).Client()
	_, err := c.Explain(t.Context(), "api", "k", 1, client.Costs(map[string]int64{"default": 5000}))
	wantError(t, "with Costs", err, client.ErrInvalidRequest)
}

func TestMisusedTakesGetAdvice(t *testing.T) {
	c := rltest.New(t, apiPolicy).Client()
	_, noCost := c.Take(t.Context(), "api", "k", 0)
	_, err := c.Take(t.Context(), "api", "{a}192.0.2.1", 1, client.RequestID("r1"))
	testutil.Must(t, err)
	_, sharedID := c.Take(t.Context(), "api", "{a}ann", 1, client.RequestID("r1"))
	for want, err := range map[string]error{"peek": noCost, "its own idempotency key": sharedID} {
		if err == nil || strings.Count(err.Error(), want) != 1 {
			t.Errorf("got %v, want an error that says %q once", err, want)
		}
	}
}
