package httpapi

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/limiter"
	"github.com/rlstore/rlstore/limiter/fairshare"
)

// The node has a hundredth of the usual memory, so 30 requests a second stand for 3,000.
func TestOnlyAnOutageLetsABusyCallerPassByTheFallback(t *testing.T) {
	const requests = 120
	for _, tc := range []struct {
		name, path         string
		isDown             bool
		perSecond          time.Duration
		passed, lastStatus int
	}{
		{"checks in an outage", "/v1/check/open", true, 30, requests, http.StatusOK},
		{"takes in an outage", "/v1/take?deny_status=403", true, 30, requests, http.StatusOK},
		{"a flood of checks", "/v1/check/open", false, 1000, 2, http.StatusServiceUnavailable},
		{"a flood of takes", "/v1/take?deny_status=403", false, 1000, 2, http.StatusTooManyRequests},
	} {
		node := newTestNode(t)
		node.addPolicies("{name: open, limits: [{rate: 2, per: 1h}], on_unavailable: open}")
		node.onSubmit(func(shard uint32, p *limiter.Proposal) {
			if !tc.isDown {
				time.AfterFunc(200*time.Millisecond, func() { node.Node.Submit(shard, p) })
			}
		})
		synctest.Test(t, func(t *testing.T) {
			defer time.Sleep(time.Minute) // combined takes outlast their callers
			memory := fairshare.NewBudget(fairshare.TotalBytes / 100)
			h := node.handler
			h.Limiter = limiter.New(limiter.Config{Catalog: node, Shards: node, Logger: h.Logger, Memory: memory})
			h.entryPoint = h.Limiter
			defer h.Limiter.Close()
			var responses [requests]httptest.ResponseRecorder
			var callers sync.WaitGroup
			for i := range responses {
				r := httptest.NewRequest(http.MethodPost, tc.path, strings.NewReader(`{"policy":"open","key":"k"}`))
				r.Header.Set("Content-Type", api.MediaJSON)
				callers.Go(func() { h.ServeHTTP(&responses[i], r) })
				time.Sleep(time.Second / tc.perSecond)
			}
			callers.Wait()
			byStatus := map[int]int{}
			for _, r := range responses {
				byStatus[r.Code]++
			}
			testutil.Equal(t, tc.name+": passed", byStatus[http.StatusOK], tc.passed)
			testutil.Equal(t, tc.name+": the last status", responses[requests-1].Code, tc.lastStatus)
			testutil.Equal(t, tc.name+": bytes in flight", memory.Used(), 0)
		})
	}
}
