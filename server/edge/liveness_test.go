package edge_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/edge"
)

// postAndHangUp posts a body, and closes the connection if there is no response in time.
func (s site) postAndHangUp(ctx context.Context, patience time.Duration, path, body string) {
	ctx, hangUp := context.WithTimeout(ctx, patience)
	defer hangUp()
	req, _ := http.NewRequestWithContext(ctx, http.MethodPost, s.url+path, strings.NewReader(body))
	req.Header.Set("Content-Type", api.MediaJSON)
	if resp, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req); err == nil {
		_, _ = io.Copy(io.Discard, resp.Body)
		resp.Body.Close()
	}
}

// keyPerSlotRange returns keys that cover all shards.
func (h home) keyPerSlotRange(t *testing.T) (keys []string) {
	cluster, err := h.admin.Cluster(t.Context())
	testutil.Must(t, err)
	for i, r := range cluster.SlotMap.Ranges {
		for n := 0; len(keys) == i; n++ {
			if slot := api.Slot(fmt.Sprint(n)); r.From <= slot && slot <= r.To {
				keys = append(keys, fmt.Sprint(n))
			}
		}
	}
	return keys
}

// The client's liveness tests bound the recovery time, which a test in real time can't do.
func TestAnEdgeWorksLikeANewOneAfterAStall(t *testing.T) {
	t.Parallel()
	h := startHome(t)
	link := &process.Link{RoundTrip: 4 * time.Millisecond} // so that batches overlap
	addr, err := link.Forward(t.Context(), strings.TrimPrefix(h.url, "http://"))
	testutil.Must(t, err)
	e := startEdge(t, "http://"+addr, edge.Config{}, client.WithOnlyEndpoints())
	keys := h.keyPerSlotRange(t)
	var buckets []string // as JSON fields
	for _, mode := range []string{"strict", "leased", "soft"} {
		h.mustPut(t, mode, "{mode: "+mode+", limits: [{rate: 1, per: 24h, burst: 1000}]}")
		e.await(t, take(mode), `"source":"store"`)
		for _, key := range keys {
			buckets = append(buckets, fmt.Sprintf(`"policy":%q,"key":%q`, mode, key))
		}
	}

	link.Cut.Store(true)
	var callers sync.WaitGroup
	for _, bucket := range buckets {
		for _, patience := range []time.Duration{time.Millisecond, 100 * time.Millisecond, 1500 * time.Millisecond} {
			callers.Go(func() { e.postAndHangUp(t.Context(), patience, "/v1/take", "{"+bucket+"}") })
		}
		for _, timeout := range []string{"1ms", "400ms"} {
			callers.Go(func() { e.send(t, "POST /v1/take {"+bucket+"}", api.HeaderTimeout+": "+timeout) })
		}
	}
	callers.Wait()
	e.await(t, "POST /v1/take {"+buckets[0]+"}", `"outcome":"not_applied"`) // the breaker is open
	link.Cut.Store(false)

	for i, bucket := range buckets { // only the cluster can decide a take with a request ID
		e.await(t, fmt.Sprintf(`POST /v1/take {%s,"request_id":"one-%d"}`, bucket, i), `"allowed":true`)
		e.await(t, fmt.Sprintf(`POST /v1/take {%s,"request_id":"all-%d","cost":1000}`, bucket, i), `"allowed":false`)
		e.await(t, "POST /v1/take {"+bucket+"}", `"allowed":true`)
	}
	e.want(t, "GET /readyz", http.StatusOK)
	testutil.Must(t, e.home.Close())
}
