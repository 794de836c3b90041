package rlhttp_test

import (
	"context"
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/rlstore/rlstore/client/rlhttp"
	"github.com/rlstore/rlstore/client/rltest"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

func TestRefundIfJudgesWhatAnAdapterReports(t *testing.T) {
	for name, tc := range map[string]struct {
		written, reported, reportedLate int
		hangsUp                         bool
		left                            int64
	}{
		"no report":             {left: 3},
		"only a 200":            {written: 200, left: 3},
		"an error behind a 200": {written: 200, reported: 401, left: 3},
		"a written error":       {written: 401, reported: 200, left: 3},
		"a success":             {reported: 200, left: 5},
		"a late success":        {reportedLate: 200, left: 5},
		"a late error":          {reportedLate: 401, left: 3},
		"a hang-up":             {reported: 200, hangsUp: true, left: 3},
		"a hang-up, and late":   {reportedLate: 200, hangsUp: true, left: 3},
	} {
		c := rltest.New(t, "{name: login, limits: [{rate: 5, per: 1h}]}").Client()
		limit := rlhttp.New(c, "login", rlhttp.RefundIf(func(_ *http.Request, status int) bool { return status < 400 }))
		ctx, cancel := context.WithCancel(t.Context())
		var report func(int)
		limit(limit(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			report = rlhttp.StatusReporter(w)
			if tc.hangsUp {
				cancel()
			}
			if tc.written != 0 {
				w.WriteHeader(tc.written)
			}
			report(tc.reported)
		}))).ServeHTTP(httptest.NewRecorder(), httptest.NewRequestWithContext(ctx, "GET", "/", nil))
		cancel() // as an outer middleware with a timeout does
		report(tc.reportedLate)
		state, err := c.Peek(t.Context(), "login", "192.0.2.1")
		testutil.Must(t, err)
		testutil.Equal(t, name, state.Remaining, tc.left)
	}
}
