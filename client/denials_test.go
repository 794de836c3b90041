package client_test

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestDenialsComeWithoutRulesFromANodeThatRefusesTheParameter(t *testing.T) {
	old := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path != "/v1/denials" || r.URL.Query().Has("include") {
			w.Header().Set("Content-Type", api.MediaProblem)
			w.WriteHeader(http.StatusBadRequest)
			fmt.Fprint(w, `{"code":"invalid-request","status":400,"outcome":"not_applied"}`)
			return
		}
		w.Header().Set("Content-Type", api.MediaJSON)
		fmt.Fprint(w, `{"denials":[{"key":"k"}]}`)
	}))
	defer old.Close()
	list, err := newClient(t, []string{old.URL}).Denials(t.Context(), api.DenialQuery{IncludeRule: true})
	testutil.Must(t, err)
	testutil.Equal(t, "the number of denials", len(list.Denials), 1)
}
