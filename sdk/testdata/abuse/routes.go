// This file joins a copy of examples/application/main.go; see abuse_test.go.
package main

import (
	"encoding/json"
	"net"
	"net/http"
	"os"
	"strconv"
	"time"

	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/client/rlhttp"
)

const parts = 256 // of a download

var part = make([]byte, 64<<10)

type middleware = func(http.Handler) http.Handler

// record tells the test that a request has reached a step, and whose request the application takes it for.
func record(step string, r *http.Request) {
	address, _, _ := net.SplitHostPort(r.RemoteAddr)
	line := map[string]string{"step": step, "user": r.Header.Get("X-User"), "address": address}
	json.NewEncoder(os.Stdout).Encode(line)
}

func addRoutes(mux *http.ServeMux, c *client.Client, byUser rlhttp.Option, exports, quota middleware) {
	mux.Handle("GET /download", exports(quota(http.HandlerFunc(download))))

	policy := rlhttp.WithPolicy(func(r *http.Request) string { return r.PathValue("policy") })
	waits := rlhttp.New(c, "", byUser, policy, rlhttp.WithOptions(func(r *http.Request) []client.TakeOption {
		record("queued", r)
		return []client.TakeOption{client.MaxWait(24 * time.Hour)}
	}))
	referee := rlhttp.New(c, "referee", byUser)
	mux.Handle("GET /wait/{policy}", waits(referee(done)))
}

func download(w http.ResponseWriter, r *http.Request) {
	record("served", r)
	if r.URL.RawQuery != "streamed" {
		w.Header().Set("Content-Length", strconv.Itoa(parts*len(part)))
		w.Write(make([]byte, parts*len(part)))
		return
	}
	for range parts {
		if _, err := w.Write(part); err != nil {
			return
		}
	}
}
