package client_test

import (
	"encoding/json"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestARetriedSplitDoesNotUndoACancel(t *testing.T) {
	for missing, want := range []error{nil, client.ErrOutcomeUnknown} { // a shard is missing after a cancel
		withStore(t, apiPolicy, func(t *testing.T, store *rltest.Store) {
			splits := 0
			c := newClient(t, []string{"n0"}, withTransport(roundTripper(func(r *http.Request) (*http.Response, error) {
				if r.URL.Path != "/v1/cluster/split" {
					return store.RoundTrip(r)
				}
				var req api.SplitRequest
				testutil.Must(t, json.NewDecoder(r.Body).Decode(&req))
				if !req.DryRun {
					if splits++; splits == 1 {
						return nil, io.ErrUnexpectedEOF
					}
				}
				w := httptest.NewRecorder()
				w.Header().Set("Content-Type", api.MediaJSON)
				testutil.Must(t, json.NewEncoder(w).Encode(api.SplitResponse{NewShards: missing}))
				return w.Result(), nil
			})))
			_, err := c.Split(t.Context(), api.SplitRequest{To: 4})
			if !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
			testutil.Equal(t, "splits", splits, 1)
		})
	}
}
