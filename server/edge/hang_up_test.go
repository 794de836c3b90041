package edge_test

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/edge"
)

// Node.js and Python leave a silent connection, and send its batch again.
func TestASoftBatchCountsOnceIfItsCallerHangsUpDuringAStall(t *testing.T) {
	h := startHome(t)
	h.mustPut(t, "p", "{mode: soft, limits: [{algorithm: fixed_window, rate: 100000, per: month, keep: 2}]}")
	link := new(process.Link)
	addr, err := link.Forward(t.Context(), strings.TrimPrefix(h.url, "http://"))
	testutil.Must(t, err)
	e := startEdge(t, "http://"+addr, edge.Config{}, client.WithOnlyEndpoints(), client.WithTimeout(2*time.Second))
	var before int64
	testutil.Eventually(t, "the key is busy", func() bool {
		for range 9 {
			e.want(t, take("p"), http.StatusOK)
		}
		before += 10
		return strings.Contains(e.send(t, take("p")).body, `"source":"soft"`)
	})

	link.Cut.Store(true)
	const batch = `{"requests":[{"policy":"p","key":"k","request_id":"disposable:1"},
		{"policy":"p","key":"quiet","request_id":"disposable:2"}]}`
	ctx, hangUp := context.WithTimeout(t.Context(), 500*time.Millisecond)
	defer hangUp()
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, e.url+"/v1/take/batch", strings.NewReader(batch))
	testutil.Must(t, err)
	req.Header.Set("Content-Type", api.MediaJSON)
	if resp, err := http.DefaultClient.Do(req); err == nil {
		resp.Body.Close()
		t.Fatal("the batch was answered although the link is cut")
	}
	e.await(t, "GET /metrics", `rlstore_operations_failed_total{code="outcome-unknown"} 1`)
	e.await(t, `POST /v1/take {"policy":"p","key":"other"}`, `"source":"soft"`) // so the retry isn't sent on
	retry := e.send(t, "POST /v1/take/batch "+batch)
	testutil.Equal(t, "allowed takes in "+retry.body, strings.Count(retry.body, `"allowed":true`), 2)
	link.Cut.Store(false)

	wantBills := func() error {
		for key, want := range map[string]int64{"k": before + 1, "quiet": 1, "other": 1} {
			state, err := h.admin.Peek(t.Context(), "p", key)
			if err != nil || state.Limits[0].Used != want {
				return fmt.Errorf("%s has %+v, %v; want %d used", key, state.Limits, err, want)
			}
		}
		return nil
	}
	testutil.EventuallyOK(t, "the takes are billed", wantBills)
	testutil.Must(t, e.home.Close()) // reports the rest
	testutil.Must(t, wantBills())
}
