package httpapi

import (
	"context"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	promtest "github.com/prometheus/client_golang/prometheus/testutil"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/test/testutil"
	"github.com/rlstore/rlstore/limiter/fairshare"
	"github.com/rlstore/rlstore/observe/events"
)

var eventID = regexp.MustCompile(`id: (\S+)\nevent: `)

// follow opens an event stream. The channel delivers the response once the stream has ended.
func (node *testNode) follow(headers ...string) <-chan response {
	ended := make(chan response, 1)
	go func() { ended <- node.get("/v1/events?past", headers...) }()
	testutil.Eventually(node.t, "an event stream is open",
		func() bool { return promtest.ToFloat64(node.handler.httpMetrics.eventStreams) > 0 })
	return ended
}

func TestEventsResumeAfterTheLastOneSeen(t *testing.T) {
	node := newTestNode(t)
	for _, p := range []string{"a", "b", "c"} {
		node.handler.Events.Add(api.Event{Type: api.EventPolicy, Policy: p})
	}
	after := func(id string) response { return node.get("/v1/events?follow=false", "Last-Event-ID: "+id) }
	all := after("")
	wantHeader(t, all, "Content-Type", api.MediaEvents)
	ids := eventID.FindAllStringSubmatch(all.body, -1)
	testutil.Equal(t, "events", len(ids), 3)
	wantResponse(t, after(ids[1][1]), 200, `"policy":"c"`)
	wantWithout(t, after(ids[1][1]), `"policy":"b"`, "event: gap")
	wantResponse(t, after("elsewhere-2"), 200, "event: gap", `"policy":"a"`)

	for range events.FeedSize {
		node.handler.Events.Add(api.Event{Type: api.EventDrain})
	}
	late := after(ids[0][1])
	wantResponse(t, late, 200, "event: gap")
	testutil.Equal(t, "events after a dropped one", strings.Count(late.body, "event: drain"), events.FeedSize)
	wantProblem(t, node.get("/v1/events?follow=maybe"), api.InvalidRequest, "follow")
	wantWithout(t, node.get("/v1/events?follow=false&past=false"), "event:")
}

func TestOtherTeamsEventsPushNoneOut(t *testing.T) {
	node := newTestNode(t)
	bank := node.createToken("bank", api.RoleRead, "bank")
	node.setAuth(true)
	_, id, _ := strings.Cut(node.get("/v1/events?follow=false&past=false", bank).body, "id: ")
	feed, ended := node.handler.Events, node.follow(bank)
	feed.Add(api.Event{Type: api.EventPolicy, Policy: "bank/api"})
	for range 15_000 {
		feed.Add(api.Event{Type: api.EventPolicy, Policy: "shop/api"})
	}
	resumed := node.get("/v1/events?follow=false", bank, "Last-Event-ID: "+strings.TrimSpace(id))
	feed.Close()
	for _, r := range []response{<-ended, resumed} {
		wantResponse(t, r, 200, "bank/api")
		wantWithout(t, r, "shop", "event: slow", "event: gap")
	}
}

func TestAStreamWithoutEventsCanBeResumed(t *testing.T) {
	node := newTestNode(t)
	for _, p := range []string{"first", "second"} { // the feed is empty only the first time
		_, id, _ := strings.Cut(node.get("/v1/events?follow=false&past=false").body, "id: ")
		node.handler.Events.Add(api.Event{Type: api.EventPolicy, Policy: p})
		resumed := node.get("/v1/events?follow=false&past=false", "Last-Event-ID: "+strings.TrimSpace(id))
		wantResponse(t, resumed, 200, `"policy":"`+p+`"`)
		testutil.Equal(t, "events", strings.Count(resumed.body, "event: "), 1)
	}
}

func TestStreamEndsWhenTheFeedCloses(t *testing.T) {
	node := newTestNode(t)
	feed, ended := node.handler.Events, node.follow()
	feed.Add(api.Event{Type: api.EventDrain, Node: "n1", Change: "begun"})
	feed.Close()
	feed.Add(api.Event{Type: api.EventDrain, Node: "n2"})
	r := <-ended
	wantResponse(t, r, 200, `data: {"type":"drain","node":"n1","change":"begun"}`)
	wantWithout(t, r, `"n2"`)
}

func TestAStreamOfEventsIsOneRejectedRequest(t *testing.T) {
	node := newTestNode(t)
	ended := node.follow()
	node.handler.Events.Add(api.Event{Type: api.EventDrain})
	node.handler.Events.Close()
	<-ended
	if list := node.handler.Guard.Status().Rejected; len(list) != 1 || list[0].Requests != 1 {
		t.Errorf("got the rejections %+v, want a single request", list)
	}
}

// streamWriter is a connection for [synctest].
type streamWriter struct {
	*httptest.ResponseRecorder
	stuck    bool          // writes time out
	gate     chan struct{} // if not nil, writes wait for it
	deadline time.Time
}

func (w *streamWriter) Write(b []byte) (int, error) {
	if w.stuck {
		time.Sleep(time.Until(w.deadline))
		return 0, os.ErrDeadlineExceeded
	}
	if w.gate != nil {
		<-w.gate
	}
	return w.ResponseRecorder.Write(b)
}
func (w *streamWriter) SetReadDeadline(time.Time) error    { return nil }
func (w *streamWriter) SetWriteDeadline(t time.Time) error { w.deadline = t; return nil }

// inStream runs f in a [synctest] bubble with an open stream. ended is closed when the stream ends.
func inStream(t *testing.T, f func(h *Handler, w *streamWriter, ended <-chan struct{})) {
	node := newTestNode(t)
	h := node.handler
	synctest.Test(t, func(t *testing.T) {
		h.Events = events.NewFeed()
		w, ended := &streamWriter{ResponseRecorder: httptest.NewRecorder()}, make(chan struct{})
		ctx, disconnect := context.WithCancel(t.Context())
		go func() {
			defer close(ended)
			h.ServeHTTP(w, httptest.NewRequest("GET", "/v1/events", nil).WithContext(ctx))
		}()
		synctest.Wait()
		testutil.Equal(t, "open streams", promtest.ToFloat64(h.httpMetrics.eventStreams), 1)
		f(h, w, ended)
		disconnect()
		<-ended
		testutil.Equal(t, "open streams at the end", promtest.ToFloat64(h.httpMetrics.eventStreams), 0)
		testutil.Equal(t, "bytes in flight", node.memory.Used(), 0)
	})
}

func TestIdleStreamSendsHeartbeats(t *testing.T) {
	inStream(t, func(h *Handler, w *streamWriter, ended <-chan struct{}) {
		time.Sleep(3*heartbeat + time.Second)
		h.Events.Add(api.Event{Type: api.EventDrain, Node: "n1", Change: "begun"})
		synctest.Wait()
		got := w.Body.String()
		testutil.Equal(t, "heartbeats", strings.Count(got, ":\n\n"), 3)
		const event = "-1\nevent: drain\n" + `data: {"type":"drain","node":"n1","change":"begun"}` + "\n\n"
		if !strings.HasSuffix(got, event) {
			t.Errorf("got the stream %q, want it to end with the event", got)
		}
	})
}

func TestStuckReaderIsDisconnected(t *testing.T) {
	inStream(t, func(h *Handler, w *streamWriter, ended <-chan struct{}) {
		w.stuck = true
		start := time.Now()
		h.Events.Add(api.Event{Type: api.EventDrain, Node: "n1"})
		<-ended
		testutil.Equal(t, "the time until the disconnect", time.Since(start), eventTimeout)
		testutil.Equal(t, "dropped events", promtest.ToFloat64(h.httpMetrics.droppedEvents), 1)
	})
}

func TestSlowReaderGetsASlowEvent(t *testing.T) {
	inStream(t, func(h *Handler, w *streamWriter, ended <-chan struct{}) {
		w.gate = make(chan struct{})
		h.Events.Add(api.Event{Type: api.EventPolicy, Policy: "the last"})
		synctest.Wait() // while this event is being sent, more arrive than the feed keeps
		for range events.FeedSize + 5 {
			h.Events.Add(api.Event{Type: api.EventDrain, Node: "n1"})
		}
		close(w.gate)
		<-ended
		const end = `"policy":"the last"}` + "\n\nevent: slow\n" + `data: {"type":"slow"}` + "\n\n"
		if got := w.Body.String(); !strings.HasSuffix(got, end) {
			t.Errorf("the stream ends with %q, want the last event and then a slow event", got[max(0, len(got)-200):])
		}
		testutil.Equal(t, "dropped events", promtest.ToFloat64(h.httpMetrics.droppedEvents), events.FeedSize+5)
	})
}

func TestStreamsCountAgainstTheMemoryQuota(t *testing.T) {
	node := newTestNode(t, withMemory(fairshare.RequestBytes))
	wantProblem(t, node.get("/v1/events"), api.TooManyRequests, "wait")
}

func TestAStreamOfEventsEndsWithItsToken(t *testing.T) {
	node := newAuthNode(t)
	ended := node.follow(node.createToken("reader", api.RoleRead))
	wantResponse(t, node.do("DELETE", "/v1/tokens/reader", "", rootAuth), http.StatusNoContent)
	node.handler.Events.Add(api.Event{Type: api.EventMember, Node: "secret"})
	wantWithout(t, <-ended, "secret")
}
