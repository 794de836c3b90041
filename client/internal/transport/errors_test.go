package transport

import (
	"context"
	"crypto/x509"
	"encoding/json"
	"net/http"
	"net/url"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/internal/util/connerr"
)

// FuzzProblem checks that any answer without a success becomes a problem with a code and an outcome.
func FuzzProblem(f *testing.F) {
	add := func(status int, media string, p *api.Problem) {
		b, err := json.Marshal(p)
		testutil.Must(f, err)
		f.Add(status, media, b)
	}
	add(421, api.MediaProblem, api.NewProblem(api.NotLeader, "elsewhere"))
	add(503, api.MediaProblem+"; charset=utf-8", &api.Problem{Code: "a-new-one", Outcome: "maybe"})
	add(404, "text/html", &api.Problem{Code: api.UnknownPolicy})
	f.Add(504, api.MediaProblem, []byte(`{"code":"outcome-unknown","status":"504"}`))
	at := &http.Request{URL: &url.URL{Scheme: "http", Host: "n1:8101"}}
	f.Fuzz(func(t *testing.T, status int, media string, body []byte) {
		p := parseProblem(&http.Response{
			StatusCode: status,
			Header:     http.Header{"Content-Type": {media}, "Retry-After": {media}},
			Request:    at,
		}, body)
		if p.Code == "" || p.Outcome != api.NotApplied && p.Outcome != api.Unknown || p.RetryAfter < 0 {
			t.Fatalf("%d %s %q became the problem %+v, want a code and an outcome", status, media, body, p)
		}
		foreign := !strings.HasPrefix(strings.ToLower(strings.TrimSpace(media)), api.MediaProblem)
		if foreign && status >= 500 && p.Outcome != api.Unknown {
			t.Fatalf("status %d without a problem document became %+v, want an unknown outcome", status, p)
		}
	})
}

func TestAWrongCAReplacesAnEarlierTimeoutOfItsNode(t *testing.T) {
	var failures Failures
	node := &Node{base: &url.URL{Scheme: "https", Host: "n1"}}
	failures.Add(node, connerr.Classify(node.base, context.DeadlineExceeded))
	failures.Add(node, connerr.Classify(node.base, x509.UnknownAuthorityError{}))
	testutil.Equal(t, "it blames TLS", connerr.BlamesTLS(failures.Err()), true)
}
