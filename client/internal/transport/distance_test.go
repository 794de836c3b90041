package transport_test

import (
	"net/http"
	"net/http/httptest"
	"sync"
	"testing"
	"time"

	"github.com/rlstore/rlstore/client/internal/transport"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestConnectionsToAFarNodeAreOpenedInAdvance(t *testing.T) {
	const trip, want = 100 * time.Millisecond, 12
	var mu sync.Mutex
	conns := map[string]bool{}
	far := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		time.Sleep(trip)
		mu.Lock()
		defer mu.Unlock()
		conns[r.RemoteAddr] = true
	}))
	t.Cleanup(far.Close)
	n := newNode(t, far.URL, transport.Config{})
	n.RecordBatch(time.Minute, want)
	testutil.Eventually(t, "the connections are open", func() bool {
		mu.Lock()
		defer mu.Unlock()
		return len(conns) == want
	})
	if got := n.RoundTrip(); got < trip || got >= time.Minute {
		t.Errorf("got a round trip of %v, want that of a ping", got)
	}
}
