package edge_test

import (
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/server/edge"
)

// A node's deadline of 5 s would replace the client's timeout, and the client would retry for that long.
func TestAnEdgeRetriesUntilItsOwnTimeoutOrTheCallers(t *testing.T) {
	t.Parallel()
	for name, tc := range map[string]struct {
		ownTimeout time.Duration
		headers    []string
	}{
		"its own":      {200 * time.Millisecond, nil},
		"the caller's": {time.Minute, []string{api.HeaderTimeout + ": 200ms"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := startHome(t)
			h.mustPut(t, "p", five)
			var l link
			e := startEdge(t, h.url, edge.Config{}, l.connectTo(strings.TrimPrefix(h.url, "http://")),
				client.WithTimeout(tc.ownTimeout))
			e.await(t, take("p"), `"source":"store"`)

			l.down.Store(true)
			start := time.Now()
			r := e.send(t, take("p"), tc.headers...)
			testutil.Between(t, "the status", r.status, http.StatusServiceUnavailable, http.StatusGatewayTimeout)
			testutil.Between(t, "the wait", time.Since(start), 0, 4*time.Second)
		})
	}
}
