package envoy

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/time/rate"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/pipeline/adapter"
	"github.com/rlstore/rlstore/internal/pipeline/batcher"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/server/envoy/rules"
	"github.com/rlstore/rlstore/server/envoy/stats"
)

// pausedStore allows everything after a quarter of a second, unless the call is canceled first. The key "down"
// is rejected three times, "unknown" gets no clear answer, and "quick" is billed at once. So is "late", but its answer
// comes after the timeout.
type pausedStore struct {
	mu      sync.Mutex
	costs   []int64 // of the takes, and negative for refunds
	refused int
}

func (p *pausedStore) Decide(ctx context.Context, _ adapter.Identity, requests []adapter.Request) []adapter.Result {
	key, res := requests[0].Key, adapter.Result{Allowed: true}
	if key == "quick" || key == "late" {
		res.Receipt = new(wire.Charge{At: 1, Cost: 1, Recorded: true}).Receipt("p", key)
	} else {
		select {
		case <-ctx.Done():
		case <-time.After(250 * time.Millisecond):
		}
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if res.Err = ctx.Err(); key == "down" && p.refused < 3 {
		p.refused++
		res.Err = batcher.ErrBreakerOpen
	}
	for _, r := range requests {
		if sign := map[wire.Kind]int64{wire.Take: 1, wire.Refund: -1}[r.Kind]; sign != 0 && res.Err == nil {
			p.costs = append(p.costs, sign*r.Cost)
		}
	}
	if key == "late" {
		time.Sleep(30 * time.Millisecond)
	}
	if key == "unknown" {
		res.Err = api.NewProblem(api.OutcomeUnknown, "the leader has gone")
	}
	return slices.Repeat([]adapter.Result{res}, len(requests))
}

// callAndCancel makes calls at once, with Envoy's default timeout.
func callAndCancel(t *testing.T, calls int, descriptors string, freeDenials bool) (costs []int64, log string) {
	synctest.Test(t, func(t *testing.T) {
		limit := func() *rules.Limit { return &rules.Limit{Unit: "hour", Requests: 100} }
		config, err := rules.Build([]rules.Document{{Domain: "shop", Descriptors: []*rules.Rule{
			{Key: "plain", Limit: limit()}, {Key: "counted", Limit: limit(), CountDenied: true},
			{Key: "policy", Policy: "p"}, {Key: "bill", Policy: "b", CountDenied: true},
		}}}, rules.Options{})
		testutil.Must(t, err)
		var store pausedStore
		var lines strings.Builder
		s := &service{
			Settings: &Settings{Log: slog.New(slog.NewTextHandler(&lines, nil)), chargeOnlyIfAllowed: freeDenials},
			store:    &store, stats: stats.New(nil), cancels: rate.NewLimiter(1, usualCancels),
		}
		s.config.Store(&config)
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Millisecond)
		defer cancel()
		var open sync.WaitGroup
		for range calls {
			open.Go(func() { s.ShouldRateLimit(ctx, parseRequest(descriptors)) })
		}
		start := time.Now()
		open.Wait()
		testutil.Between(t, "the wait, without that for repeats", time.Since(start), 0, 500*time.Millisecond)
		s.repeating.Wait()
		costs = store.costs
		log = lines.String()
	})
	return costs, log
}

func TestOnlyReportsOutliveTheirCaller(t *testing.T) {
	for descriptors, want := range map[string]string{
		"plain=k": "[]", "plain=k,+7": "[7]", "counted=k": "[1]", "policy=k,+7": "[]", "bill=k,+7": "[7]",
		"policy=k,+2 bill=k,+7 plain=k": "[7]", "plain=k,-7": "[]", "bill=down,+7": "[7]", "bill=unknown,+7": "[7]",
	} {
		for _, freeDenials := range []bool{false, true} {
			costs, log := callAndCancel(t, 1, descriptors, freeDenials)
			testutil.Equal(t, "the charges of "+descriptors, fmt.Sprint(costs), want)
			testutil.Equal(t, "advice after one call", strings.Contains(log, "keeps canceling"), false)
		}
	}
}

func TestARequestIsNotBilledIfOnlyItsReportWasLate(t *testing.T) {
	costs, _ := callAndCancel(t, 1, "policy=quick plain=k,+7", false)
	testutil.Equal(t, "the charges", fmt.Sprint(costs), "[1 7 -1]")
}

func TestARequestStaysBilledIfItsAnswerCrossesTheTimeout(t *testing.T) {
	costs, _ := callAndCancel(t, 1, "policy=late", false)
	testutil.Equal(t, "the charges", fmt.Sprint(costs), "[1]")
}

func TestReportsAreBoundedAndTheLogSaysWhatToDo(t *testing.T) {
	costs, log := callAndCancel(t, maxReports+100, "bill=k,+7", false)
	testutil.Equal(t, "charges", len(costs), maxReports)
	testutil.Contains(t, "the log", log, "too many charges are waiting", "Envoy keeps canceling calls")
}

func TestReportsAndOtherHitsKeepTheirOrder(t *testing.T) {
	f := start(t, "{key: a, "+hourly(10)+"}, {key: b, "+hourly(20)+"}", nil)
	f.wantResponse("b=k a=k a=k,+3 b=k b=other,+5", "OK 19/20 9/10 6/10 18/20 15/20")
}

func TestABudgetWithCountDeniedRunsOutAlthoughDenialsAreFree(t *testing.T) {
	f := start(t, "{key: a, count_denied: true, "+hourly(100)+"}, {key: b, "+hourly(100)+"}",
		vars{chargeOnlyIfAllowed: "true"})
	f.wantResponse("a=k,+60", "OK 40/100")
	f.wantResponse("a=k,+60", "OVER_LIMIT !0/100")
	f.wantResponse("a=k,+0", "OVER_LIMIT !0/100")
	testutil.Equal(t, "a warning about that rule", strings.Contains(f.log(), "never run out"), false)
	f.wantResponse("b=k,+0", "OK 100/100")
	f.await(f.log, "never run out", "shop.b")
}
