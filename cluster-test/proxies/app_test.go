//go:build check

package proxies

import (
	"crypto/sha1"
	"encoding/base64"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"

	"github.com/rlstore/rlstore/cluster-test/abuse"
	"github.com/rlstore/rlstore/internal/test/browser"
)

// newApp returns the application behind a proxy.
func newApp() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("/", abuse.Echo)
	mux.HandleFunc("/work/", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Access-Control-Allow-Origin", "*")
		io.WriteString(w, browser.Work)
	})
	mux.HandleFunc("/own-limit", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("RateLimit", `"app";r=7`)
		w.Header().Set("RateLimit-Policy", `"app";q=9`)
		w.Header().Set("X-RateLimit-Limit", "77")
	})
	mux.HandleFunc("/upload", func(w http.ResponseWriter, r *http.Request) {
		n, _ := io.Copy(io.Discard, r.Body)
		w.Header().Set("App-Size", fmt.Sprint(n))
	})
	mux.HandleFunc("/accel", func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("X-Accel-Redirect", "/index.html")
	})
	mux.Handle("/gone", http.NotFoundHandler())
	var failed sync.Map
	mux.HandleFunc("/flaky", func(w http.ResponseWriter, r *http.Request) {
		if _, again := failed.LoadOrStore(r.URL.RawQuery, true); !again {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	})
	mux.HandleFunc("/events", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/event-stream")
		io.WriteString(w, "data: first\n\n")
		http.NewResponseController(w).Flush()
		<-r.Context().Done()
	})
	mux.HandleFunc("/socket", upgrade)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.Contains(strings.ToLower(r.URL.Path), "search") { // the most lenient router imaginable
			abuse.Echo(w, r)
		} else {
			mux.ServeHTTP(w, r)
		}
	})
}

// upgrade switches to any protocol that the request asks for, and then sends back what it receives.
func upgrade(w http.ResponseWriter, r *http.Request) {
	if r.Header.Get("Upgrade") == "" {
		return
	}
	conn, buffered, err := http.NewResponseController(w).Hijack()
	if err != nil {
		return
	}
	defer conn.Close()
	accept := sha1.Sum([]byte(r.Header.Get("Sec-WebSocket-Key") + "258EAFA5-E914-47DA-95CA-C5AB0DC85B11")) // RFC 6455
	fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n"+
		"Sec-WebSocket-Accept: %s\r\n\r\n", r.Header.Get("Upgrade"), base64.StdEncoding.EncodeToString(accept[:]))
	io.Copy(conn, buffered.Reader)
}
