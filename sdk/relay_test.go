//go:build check

package sdk

import (
	"encoding/json"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/process"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// A relay stands between a driver and the nodes, and can hold answers back. That makes it certain, and not a matter
// of timing, that a fault comes after a call was applied and before its caller knows.
type relay struct {
	servers []*http.Server // one per node
	hold    atomic.Pointer[hold]
	inUse   atomic.Pointer[url.URL] // the node that got the latest call
	silent  atomic.Pointer[url.URL] // this node gets requests, but none of its answers pass
	cut     atomic.Bool             // no request passes, and its connection is closed
	slow    atomic.Bool             // each answer to a call takes relayDelay longer
	late    atomic.Bool             // each answer to a call takes lateDelay longer
	refuses atomic.Bool             // each call is rejected for a second
	trips   trips

	calls, conns atomic.Int64 // that have arrived; probes are no calls
}

const (
	relayDelay = 250 * time.Millisecond
	lateDelay  = 1200 * time.Millisecond // more than the SDKs give an attempt at first
)

// trips counts delayed answers, but those that overlap only once. Unlike a clock, it stops while the machine stalls.
type trips struct {
	count atomic.Int64
	mu    sync.Mutex
	began time.Time // when the latest one did
}

func (t *trips) add() {
	t.mu.Lock()
	defer t.mu.Unlock()
	if time.Since(t.began) >= relayDelay {
		t.began = time.Now()
		t.count.Add(1)
	}
}

// A hold is a period in which no answer passes.
type hold struct {
	caught atomic.Bool   // a node has given a successful answer
	drop   bool          // the answers are lost; read it after ended is closed
	ended  chan struct{} // closed when the period ends
}

// startRelay returns a relay, and a URL for each of the targets.
func startRelay(t *testing.T, targets []string) (r *relay, urls []string) {
	r = new(relay)
	for _, target := range targets {
		u, err := url.Parse(target)
		testutil.Must(t, err)
		listener, err := net.Listen("tcp", process.FreeAddr())
		testutil.Must(t, err)
		proxy := &httputil.ReverseProxy{
			Rewrite: func(req *httputil.ProxyRequest) {
				if r.cut.Load() {
					panic(http.ErrAbortHandler)
				}
				req.SetURL(u)
				req.Out.Header.Del("Upgrade") // no fault would reach a stream of the Go client
				if req.In.Method == http.MethodPost {
					r.inUse.Store(u)
				}
			},
			ModifyResponse: func(resp *http.Response) error { return r.pass(u, resp) },
			ErrorHandler:   func(http.ResponseWriter, *http.Request, error) { panic(http.ErrAbortHandler) },
			ErrorLog:       log.New(io.Discard, "", 0),
		}
		server := &http.Server{Handler: r.countOrRefuse(proxy), ConnState: func(_ net.Conn, state http.ConnState) {
			if state == http.StateNew {
				r.conns.Add(1)
			}
		}}
		go server.Serve(listener)
		t.Cleanup(func() { server.Close() })
		r.servers = append(r.servers, server)
		urls = append(urls, "http://"+listener.Addr().String())
	}
	return r, urls
}

func (r *relay) countOrRefuse(next http.Handler) http.HandlerFunc {
	return func(w http.ResponseWriter, req *http.Request) {
		if req.Method == http.MethodPost {
			r.calls.Add(1)
		}
		if req.Method != http.MethodPost || !r.refuses.Load() {
			next.ServeHTTP(w, req)
			return
		}
		w.Header().Set("Content-Type", api.MediaProblem)
		w.Header().Set("Retry-After", "1")
		w.WriteHeader(http.StatusServiceUnavailable)
		json.NewEncoder(w).Encode(api.NewProblem(api.Overloaded, "the node is busy"))
	}
}

// pass waits until an answer may pass. If it returns an error, the driver's connection is closed instead.
func (r *relay) pass(node *url.URL, resp *http.Response) error {
	if node == r.silent.Load() {
		<-resp.Request.Context().Done()
		return net.ErrClosed
	}
	if r.slow.Load() && resp.Request.Method == http.MethodPost {
		r.trips.add()
		time.Sleep(relayDelay)
	}
	if r.late.Load() && resp.Request.Method == http.MethodPost {
		time.Sleep(lateDelay)
	}
	h := r.hold.Load()
	if h == nil {
		return nil
	}
	if resp.StatusCode == http.StatusOK && resp.Request.Method == http.MethodPost { // not a probe
		h.caught.Store(true)
	}
	select {
	case <-h.ended:
		if !h.drop {
			return nil
		}
	case <-resp.Request.Context().Done():
	}
	return net.ErrClosed
}

func (r *relay) do(t *testing.T, action string) {
	if r == nil {
		t.Fatalf(`%q is unknown, or needs "endpoints": "relays"`, action)
	}
	switch action {
	case "hold answers":
		r.hold.Store(&hold{ended: make(chan struct{})})
	case "wait for a held answer":
		testutil.Eventually(t, "a node has answered", r.hold.Load().caught.Load)
	case "release answers", "drop answers":
		h := r.hold.Swap(nil)
		h.drop = action == "drop answers"
		close(h.ended)
	case "silence the node in use":
		r.silent.Store(r.inUse.Load())
	case "delay answers":
		r.slow.Store(true)
	case "answer late":
		r.late.Store(true)
	case "refuse calls":
		r.refuses.Store(true)
	case "start counting":
		r.calls.Store(0)
		r.conns.Store(0)
	case "cut off the nodes":
		r.cut.Store(true)
	case "reconnect the nodes":
		r.cut.Store(false)
	case "refuse connections":
		for _, server := range r.servers {
			server.Close()
		}
	default:
		t.Fatalf("unknown action %q", action)
	}
}
