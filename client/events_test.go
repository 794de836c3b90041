package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/internal/test/testutil"
)

// eventSource stands in for the nodes. Tests write the events that it streams.
type eventSource struct {
	t        *testing.T
	requests chan *http.Request // each request that got a stream

	mu      sync.Mutex
	down    map[string]bool // by host
	refuse  *api.Problem    // if set, the response to every request
	streams []*io.PipeWriter
}

func newEventSource(t *testing.T) *eventSource {
	return &eventSource{t: t, requests: make(chan *http.Request, 100), down: map[string]bool{}}
}

// RoundTrip implements [http.RoundTripper].
func (src *eventSource) RoundTrip(r *http.Request) (*http.Response, error) {
	src.mu.Lock()
	defer src.mu.Unlock()
	if src.down[r.URL.Host] || r.URL.Path != "/v1/events" {
		return nil, syscall.ECONNREFUSED
	}
	if src.refuse != nil {
		return respond(src.refuse)
	}
	body, stream := io.Pipe()
	context.AfterFunc(r.Context(), func() { stream.CloseWithError(r.Context().Err()) })
	src.streams = append(src.streams, stream)
	src.requests <- r
	header := http.Header{"Content-Type": {api.MediaEvents}}
	return &http.Response{StatusCode: 200, Header: header, Body: body, Request: r}, nil
}

// send writes to the newest stream.
func (src *eventSource) send(text string) {
	src.mu.Lock()
	stream := src.streams[len(src.streams)-1]
	src.mu.Unlock()
	if _, err := io.WriteString(stream, text); err != nil {
		src.t.Errorf("%q: %v", text, err)
	}
}

// hangUp ends the newest stream.
func (src *eventSource) hangUp() {
	src.mu.Lock()
	defer src.mu.Unlock()
	src.streams[len(src.streams)-1].Close()
}

// set changes fields while no request is served.
func (src *eventSource) set(f func()) {
	src.mu.Lock()
	defer src.mu.Unlock()
	f()
}

// watch reads events from two nodes until the returned function is called.
func (src *eventSource) watch(opts ...client.EventsOption) (<-chan string, context.CancelFunc) {
	c := newClient(src.t, []string{"http://n1", "http://n2"}, client.WithTimeout(3*time.Second), withTransport(src))
	ctx, cancel := context.WithCancel(src.t.Context())
	got, over := make(chan string, 100), make(chan struct{})
	go func() {
		defer close(over)
		for e, err := range c.Events(ctx, opts...) {
			switch {
			case errors.Is(err, client.ErrUnavailable):
				got <- "unavailable"
			case err != nil:
				got <- err.Error()
			default:
				got <- strings.TrimSpace(e.Type + " " + e.Policy)
			}
		}
		got <- "the end"
	}()
	return got, func() { cancel(); <-over }
}

func event(id, policy string) string {
	return fmt.Sprintf("id: %s\nevent: policy\ndata: {\"type\":\"policy\",\"policy\":%q}\n\n", id, policy)
}

func (src *eventSource) wantNext(got <-chan string, want string) {
	src.t.Helper()
	if event := <-got; event != want {
		src.t.Errorf("got %q, want %q", event, want)
	}
}

func TestEventsResumeAtTheSameNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		src := newEventSource(t)
		got, stop := src.watch(client.Past())
		first := <-src.requests
		if first.URL.RawQuery != "past=true" || first.Header.Get("Last-Event-ID") != "" {
			t.Errorf("got %v, %v; want past=true and no Last-Event-ID", first.URL, first.Header)
		}
		src.send(": hello\n\n" + event("x-1", "a") + event("x-2", "b"))
		src.wantNext(got, "policy a")
		src.wantNext(got, "policy b")
		src.send("id: x-3\nevent: pol") // the stream breaks in the middle of an event
		src.hangUp()
		again := <-src.requests
		if again.URL.Host != first.URL.Host || again.URL.RawQuery != "" || again.Header.Get("Last-Event-ID") != "x-2" {
			t.Errorf("got %v, %v; want the same node, resuming after x-2", again.URL, again.Header)
		}
		src.send(event("x-3", "c"))
		src.wantNext(got, "policy c")
		stop()
		src.wantNext(got, "the end")
	})
}

func TestEventsResumeIfTheStreamBreaksBeforeTheFirstOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		src := newEventSource(t)
		got, stop := src.watch()
		<-src.requests
		src.send(": hello\n\nid: x-7\n\n:\n\n")
		src.hangUp()
		testutil.Equal(t, "Last-Event-ID", (<-src.requests).Header.Get("Last-Event-ID"), "x-7")
		stop()
		src.wantNext(got, "the end")
	})
}

func TestEventsOfAnotherNodeStartWithGap(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		src := newEventSource(t)
		got, stop := src.watch(client.Past())
		first := <-src.requests
		src.send(event("x-1", "a"))
		src.wantNext(got, "policy a")
		src.set(func() { src.down[first.URL.Host] = true })
		src.hangUp()
		other := <-src.requests
		if other.URL.Host == first.URL.Host || other.URL.RawQuery != "" || other.Header.Get("Last-Event-ID") != "" {
			t.Errorf("got %v, %v; want a fresh stream from the other node", other.URL, other.Header)
		}
		src.wantNext(got, "gap")
		src.send(event("y-1", "b"))
		src.wantNext(got, "policy b")
		stop()
		src.wantNext(got, "the end")
	})
}

// Streams outlast the client's timeout of 3 s. After 45 s of silence, the client opens a new one.
func TestSilentStreamIsReopened(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		src := newEventSource(t)
		got, stop := src.watch()
		<-src.requests
		for range 20 {
			time.Sleep(40 * time.Second)
			src.send(":\n\n")
		}
		src.send(event("x-1", "a"))
		src.wantNext(got, "policy a")
		if len(src.requests) != 0 {
			t.Error("the client reopened a stream that was alive")
		}
		silent := time.Now()
		if again := <-src.requests; again.Header.Get("Last-Event-ID") != "x-1" {
			t.Errorf("got %v, want Last-Event-ID x-1", again.Header)
		}
		if d := time.Since(silent); d < 45*time.Second || d > 46*time.Second {
			t.Errorf("a silent stream was reopened after %v, want 45s", d)
		}
		stop()
		src.wantNext(got, "the end")
	})
}

func TestEventsRetryWhileClusterIsDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		src := newEventSource(t)
		src.set(func() { src.refuse = api.NewProblem(api.Overloaded, "not now") })
		start := time.Now()
		got, stop := src.watch()
		src.wantNext(got, "unavailable")
		src.wantNext(got, "unavailable")
		if d := time.Since(start); d < 6*time.Second || d > 7*time.Second {
			t.Errorf("two errors took %v, want 6s", d)
		}
		src.set(func() { src.refuse = nil })
		<-src.requests
		src.send(event("x-1", "a"))
		src.wantNext(got, "policy a")
		src.set(func() { src.refuse = api.NewProblem(api.Unauthorized, "show a token") })
		src.hangUp()
		if last := <-got; !strings.Contains(last, "show a token") {
			t.Errorf("got %q, want the node's explanation", last)
		}
		src.wantNext(got, "the end")
		stop()
	})
}

// A proxy may accept each request and end its stream at once.
func TestEventsWaitBetweenEmptyStreams(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		src := newEventSource(t)
		_, stop := src.watch()
		start := time.Now()
		for range 100 {
			<-src.requests
			src.hangUp()
		}
		if d := time.Since(start); d < 10*time.Second {
			t.Errorf("100 requests took %v, want at least 10s", d)
		}
		stop()
	})
}

func TestEventsEndWithLoopAndClient(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		src := newEventSource(t)
		c := newClient(t, []string{"http://n1"}, withTransport(src))
		go func() {
			r := <-src.requests
			src.send(event("x-1", "a"))
			<-r.Context().Done()
		}()
		for range c.Events(t.Context()) {
			break
		}
		go func() {
			<-src.requests
			c.Close()
		}()
		for _, err := range c.Events(t.Context()) {
			t.Errorf("got %v, want the loop to end without an element", err)
		}
		for _, err := range c.Events(t.Context()) {
			if !errors.Is(err, client.ErrClosed) {
				t.Errorf("got %v, want ErrClosed", err)
			}
		}
	})
}

func TestCanceledEventStreamLeavesTheNodeHealthy(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	var logged strings.Builder
	c := newClient(t, []string{"n1"}, client.WithLogger(slog.New(slog.NewTextHandler(&logged, nil))),
		withTransport(roundTripper(func(*http.Request) (*http.Response, error) { cancel(); return nil, ctx.Err() })))
	for range c.Events(ctx) {
	}
	testutil.Equal(t, "log", logged.String(), "")
}
