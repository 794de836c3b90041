package httpapi

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// BenchmarkTake sends a single take and a batch of 1,000 to a log that answers at once, with and without a token.
func BenchmarkTake(b *testing.B) {
	batch := &wire.Batch{}
	for i := range 1000 {
		key := fmt.Sprint("bench:key:", i)
		batch.Add(wire.Op{Kind: wire.Take, PolicyIndex: batch.AddPolicy("team/api"), Key: key, Cost: 1})
	}
	for _, req := range []struct{ name, path, media, body string }{
		{"json", "/v1/take", jsonType, `{"policy":"team/api","key":"bench:key:000000042"}`},
		{"batch", "/v1/take/batch", binaryType, string(wire.AppendBatch(nil, batch))},
	} {
		for _, auth := range []bool{false, true} {
			b.Run(fmt.Sprintf("%s/auth=%t", req.name, auth), func(b *testing.B) {
				node := newAuthNode(b)
				node.setAuth(auth)
				r := addHeaders(httptest.NewRequest("POST", req.path, nil), []string{req.media})
				if auth {
					addHeaders(r, []string{node.createToken("bench", api.RoleTake, "team")})
				}
				b.ReportAllocs()
				w := discard{http.Header{}}
				for b.Loop() {
					clear(w.h)
					r.Body = io.NopCloser(strings.NewReader(req.body))
					node.handler.ServeHTTP(w, r)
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
