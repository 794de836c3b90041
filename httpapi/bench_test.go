package httpapi

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// BenchmarkTake compares a JSON take, with a log that answers at once, to a minimal handler that
// decodes the same body.
func BenchmarkTake(b *testing.B) {
	const body = `{"policy":"api","key":"bench:key:000000042"}`
	bare := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var q struct{ Policy, Key string }
		text, err := io.ReadAll(r.Body)
		if err == nil {
			err = json.Unmarshal(text, &q)
		}
		if err != nil {
			b.Error(err)
		}
		w.Header().Set("Content-Type", api.MediaJSON)
		io.WriteString(w, `{"allowed":true}`)
	})
	for name, h := range map[string]http.Handler{"api": newTestNode(b).service, "bare": bare} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			w := discard{http.Header{}}
			r := httptest.NewRequest("POST", "/v1/take", strings.NewReader(body))
			r.Header["Content-Type"] = []string{api.MediaJSON}
			for b.Loop() {
				clear(w.h)
				r.Body = io.NopCloser(strings.NewReader(body))
				h.ServeHTTP(w, r)
			}
		})
	}
}

// BenchmarkTokens shows what it costs to check a token, for a single take and for a batch of 1,000.
func BenchmarkTokens(b *testing.B) {
	batch := &wire.Batch{}
	for i := range 1000 {
		batch.Add(wire.Op{Kind: wire.Take, Policy: batch.Ref("team/api"), Key: fmt.Sprint("bench:key:", i), Cost: 1})
	}
	for name, req := range map[string]struct{ path, media, body string }{
		"take":  {"/v1/take", api.MediaJSON, `{"policy":"team/api","key":"bench:key:000000042"}`},
		"batch": {"/v1/take/batch", api.MediaBatch, string(wire.AppendBatch(nil, batch))},
	} {
		for _, auth := range []string{"off", "role", "namespace"} {
			b.Run(name+"/auth="+auth, func(b *testing.B) {
				node := newTestNode(b)
				node.addPolicies(teamPolicies)
				r := httptest.NewRequest("POST", req.path, nil)
				r.Header["Content-Type"] = []string{req.media}
				if auth != "off" {
					var namespaces []string
					if auth == "namespace" {
						namespaces = []string{"team"}
					}
					_, value, _ := strings.Cut(node.createToken("bench", api.RoleTake, namespaces...), ": ")
					r.Header["Authorization"] = []string{value}
					node.setAuth(true)
				}
				b.ReportAllocs()
				out := discard{http.Header{}}
				for b.Loop() {
					clear(out.h)
					r.Body = io.NopCloser(strings.NewReader(req.body))
					node.service.ServeHTTP(out, r)
				}
			})
		}
	}
}

// discard is an [http.ResponseWriter] that ignores everything.
type discard struct{ h http.Header }

func (d discard) Header() http.Header         { return d.h }
func (d discard) Write(b []byte) (int, error) { return len(b), nil }
func (d discard) WriteHeader(int)             {}
