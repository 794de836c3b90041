package client_test

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rlstore/rlstore/internal/util/backoff"
	"github.com/rlstore/rlstore/internal/wire"
)

// link is the network between a client and a store. It counts requests, and can delay them or have an outage.
type link struct {
	next        http.RoundTripper
	there, back atomic.Int64  // the delays of a request and of its response
	busy        time.Duration // the cluster needs this long for a batch
	busyKey     string        // if set, only for a batch with this key
	cancelable  bool          // a delay ends when the client gives up, and the request or response is lost
	outage      atomic.Pointer[outage]
	requests    atomic.Int64

	mu                    sync.Mutex
	inFlight, maxInFlight int // batches
	asking, maxAsking     int // batches in flight that have a lease request or a sync
}

type outage struct {
	from, until time.Time
	node        string // if empty, all nodes are down
	hangs       bool   // requests wait for its end; otherwise, the nodes refuse connections
}

func (o *outage) hits(r *http.Request) bool {
	isOn := o != nil && !time.Now().Before(o.from) && time.Now().Before(o.until)
	return isOn && strings.HasPrefix(r.URL.Host, o.node)
}

// slow returns a link that adds a delay to each request, and to its response.
func slow(next http.RoundTripper, delay time.Duration) *link {
	l := &link{next: next}
	l.setRoundTrip(2 * delay)
	return l
}

func (l *link) setRoundTrip(d time.Duration) {
	l.there.Store(int64(d / 2))
	l.back.Store(int64(d / 2))
}

func (l *link) RoundTrip(r *http.Request) (*http.Response, error) {
	l.requests.Add(1)
	there, back := time.Duration(l.there.Load()), time.Duration(l.back.Load())
	if o := l.outage.Load(); o.hits(r) {
		if !o.hangs {
			return nil, &net.OpError{Op: "dial", Err: syscall.ECONNREFUSED}
		}
		// The body stays unread, so a client that gives up knows that nothing was applied.
		if err := backoff.Sleep(r.Context(), time.Until(o.until)); err != nil {
			return nil, err
		}
		there = 0
	}
	if r.URL.Path == "/v1/take/batch" {
		body, _ := io.ReadAll(r.Body)
		r.Body = io.NopCloser(bytes.NewReader(body))
		b, err := wire.DecodeBatch(body)
		if err != nil {
			return nil, err
		}
		asking := 0
		for _, op := range b.All() {
			if op.Kind == wire.Lease || op.Kind == wire.Sync {
				asking = 1
			}
		}
		l.count(1, asking)
		defer l.count(-1, -asking)
		if bytes.Contains(body, []byte(l.busyKey)) {
			there += l.busy
		}
	}
	if err := l.travel(r.Context(), there); err != nil {
		return nil, err
	}
	resp, err := l.next.RoundTrip(r)
	if err := l.travel(r.Context(), back); err != nil {
		return nil, err
	}
	return resp, err
}

func (l *link) travel(ctx context.Context, delay time.Duration) error {
	if !l.cancelable {
		time.Sleep(delay)
		return nil
	}
	return cmp.Or(backoff.Sleep(ctx, delay), ctx.Err()) // a deadline wins a tie
}

func (l *link) count(batches, asking int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.inFlight, l.asking = l.inFlight+batches, l.asking+asking
	l.maxInFlight, l.maxAsking = max(l.maxInFlight, l.inFlight), max(l.maxAsking, l.asking)
}
