package dashboard_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/rlstore/rlstore/httpapi/dashboard"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/limiter/guard"
)

// withoutAuth is the catalog of a cluster that requires no tokens.
type withoutAuth struct{ guard.Catalog }

func (withoutAuth) AuthEnabled() bool { return false }

func (withoutAuth) CatalogUsable() bool { return true }

func TestADownloadIsStreamedAndFailsIfTheListingBreaksOff(t *testing.T) {
	const firstRows = "key,limit_name,used,limit,window_start,window_end\nuser:42,daily,3,3,,\n"
	received := make(chan struct{})
	failingAPI := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == "/v1/cluster" {
			io.WriteString(w, "{}")
			return
		}
		io.WriteString(w, firstRows)
		http.NewResponseController(w).Flush()
		select {
		case <-received:
		case <-r.Context().Done():
		}
		panic(http.ErrAbortHandler)
	})
	node := httptest.NewServer(dashboard.Wrap(failingAPI, nil, guard.New(withoutAuth{}, nil), 0))
	defer node.Close()

	resp, err := (&http.Client{Timeout: time.Minute}).Get(node.URL + "/ui/usage.csv?policy=api")
	testutil.Must(t, err)
	defer resp.Body.Close()
	got := make([]byte, len(firstRows))
	_, err = io.ReadFull(resp.Body, got)
	testutil.Must(t, err)
	testutil.Equal(t, "the first rows", string(got), firstRows)
	close(received)
	_, err = io.ReadAll(resp.Body)
	testutil.ErrorIs(t, "reading the rest", err, io.ErrUnexpectedEOF)
}
