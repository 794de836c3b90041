package httpapi

import (
	"bufio"
	"context"
	"fmt"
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
	"github.com/rlstore/rlstore/httpapi/quota"
	"github.com/rlstore/rlstore/internal/testutil"
)

var eventID = regexp.MustCompile(`id: (\S+)\n`)

// awaitStream waits until an event stream is open.
func (node *testNode) awaitStream() {
	node.t.Helper()
	testutil.Eventually(node.t, "an event stream is open", func() bool { return promtest.ToFloat64(node.service.metrics.streams) > 0 })
}

func TestEventsResumeAfterTheLastOneSeen(t *testing.T) {
	f := NewFeed()
	node := newTestNode(t, func(c *Config) { c.Events = f })
	for _, p := range []string{"a", "b", "c"} {
		f.Add(api.Event{Type: api.EventPolicy, Policy: p})
	}
	all := node.do("GET", "/v1/events?follow=false", "")
	ids := eventID.FindAllStringSubmatch(all.body, -1)
	if all.Header.Get("Content-Type") != api.MediaEvents || len(ids) != 3 {
		t.Fatalf("got %s %s, want a stream of 3 events", all.Status, all.body)
	}
	rest := node.do("GET", "/v1/events?follow=false", "", "Last-Event-ID: "+ids[1][1])
	if !strings.Contains(rest.body, `"policy":"c"`) ||
		strings.Contains(rest.body, `"policy":"b"`) || strings.Contains(rest.body, "event: gap") {
		t.Errorf("after the second event: got %s, want only the third", rest.body)
	}
	other := node.do("GET", "/v1/events?follow=false", "", "Last-Event-ID: elsewhere-2")
	if !strings.Contains(other.body, "event: gap") || !strings.Contains(other.body, `"policy":"a"`) {
		t.Errorf("after an event of another node: got %s, want a gap and all events", other.body)
	}
	for range feedSize {
		f.Add(api.Event{Type: api.EventDrain})
	}
	late := node.do("GET", "/v1/events?follow=false", "", "Last-Event-ID: "+ids[0][1])
	if !strings.Contains(late.body, "event: gap") || strings.Count(late.body, "event: drain") != feedSize {
		t.Errorf("after a dropped event: got %.200s, want a gap and the whole feed", late.body)
	}
	if !f.since(1, func(string) bool { return true }).missed {
		t.Error("since doesn't report that event 1 was dropped")
	}
	wantProblem(t, node.do("GET", "/v1/events?follow=maybe", ""), api.InvalidRequest, "follow")
	if r := node.do("GET", "/v1/events?follow=false&past=false", ""); strings.Contains(r.body, "event:") {
		t.Errorf("past=false: got %s, want no events", r.body)
	}
}

func TestStreamEndsWhenTheFeedCloses(t *testing.T) {
	f := NewFeed()
	node := newTestNode(t, func(c *Config) { c.Events = f })
	resp, err := http.Get("http://" + node.addr + "/v1/events")
	if err != nil {
		t.Fatal(err)
	}
	defer resp.Body.Close()
	f.Add(api.Event{Type: api.EventDrain, Node: "n1", Change: "begun"})
	f.Close()
	f.Add(api.Event{Type: api.EventDrain, Node: "n2"}) // has no effect
	var data []string
	for in := bufio.NewScanner(resp.Body); in.Scan(); {
		if d, ok := strings.CutPrefix(in.Text(), "data: "); ok {
			data = append(data, d)
		}
	}
	if len(data) != 1 || data[0] != `{"type":"drain","node":"n1","change":"begun"}` {
		t.Errorf("got the events %q, want only the one before Close", data)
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
func inStream(t *testing.T, f func(s *Service, w *streamWriter, ended <-chan struct{})) {
	s := newTestNode(t).service
	synctest.Test(t, func(t *testing.T) {
		s.Events = NewFeed()
		w, ended := &streamWriter{ResponseRecorder: httptest.NewRecorder()}, make(chan struct{})
		ctx, disconnect := context.WithCancel(t.Context())
		go func() {
			defer close(ended)
			s.ServeHTTP(w, httptest.NewRequest("GET", "/v1/events", nil).WithContext(ctx))
		}()
		synctest.Wait()
		if n := promtest.ToFloat64(s.metrics.streams); n != 1 {
			t.Errorf("%v streams are open, want 1", n)
		}
		f(s, w, ended)
		disconnect()
		<-ended
		if n := promtest.ToFloat64(s.metrics.streams); n != 0 || s.inFlight.Used() != 0 {
			t.Errorf("%v streams are open after the end", n)
		}
	})
}

func TestIdleStreamSendsHeartbeats(t *testing.T) {
	inStream(t, func(s *Service, w *streamWriter, ended <-chan struct{}) {
		time.Sleep(3*heartbeat + time.Second)
		s.Events.Add(api.Event{Type: api.EventDrain, Node: "n1", Change: "begun"})
		synctest.Wait()
		got := w.Body.String()
		if strings.Count(got, ":\n\n") != 3 ||
			!strings.HasSuffix(got, "-1\nevent: drain\ndata: {\"type\":\"drain\",\"node\":\"n1\",\"change\":\"begun\"}\n\n") {
			t.Errorf("got the stream %q, want 3 heartbeats and the event", got)
		}
	})
}

func TestStuckReaderIsDisconnected(t *testing.T) {
	inStream(t, func(s *Service, w *streamWriter, ended <-chan struct{}) {
		w.stuck = true
		start := time.Now()
		s.Events.Add(api.Event{Type: api.EventDrain, Node: "n1"})
		<-ended
		if d := time.Since(start); d != eventTimeout {
			t.Errorf("disconnected after %v, want %v", d, eventTimeout)
		}
		if n := promtest.ToFloat64(s.metrics.droppedEvents); n != 1 {
			t.Errorf("%v events count as dropped, want 1", n)
		}
	})
}

func TestSlowReaderGetsASlowEvent(t *testing.T) {
	inStream(t, func(s *Service, w *streamWriter, ended <-chan struct{}) {
		w.gate = make(chan struct{})
		s.Events.Add(api.Event{Type: api.EventPolicy, Policy: "the last"})
		synctest.Wait() // while this event is being sent, more arrive than the feed keeps
		for range feedSize + 5 {
			s.Events.Add(api.Event{Type: api.EventDrain, Node: "n1"})
		}
		close(w.gate)
		<-ended
		if got := w.Body.String(); !strings.HasSuffix(got, "\"policy\":\"the last\"}\n\nevent: slow\ndata: {\"type\":\"slow\"}\n\n") {
			t.Errorf("the stream ends with %q, want the last event and then a slow event", got[max(0, len(got)-200):])
		}
		if n := promtest.ToFloat64(s.metrics.droppedEvents); n != feedSize+5 {
			t.Errorf("%v events count as dropped, want %d", n, feedSize+5)
		}
	})
}

func TestStreamsCountAgainstTheMemoryQuota(t *testing.T) {
	node := newTestNode(t)
	node.service.inFlight = quota.NewPool(quota.RequestBytes)
	wantProblem(t, node.do("GET", "/v1/events", ""), api.TooManyRequests, "wait")
}

func TestAStreamOfEventsEndsWithItsToken(t *testing.T) {
	feed := NewFeed()
	node := newAuthNode(t, func(c *Config) { c.Events = feed })
	reader := node.createToken("reader", api.RoleRead)
	ended := make(chan string)
	go func() { ended <- node.do("GET", "/v1/events?past", "", reader).body }()
	node.awaitStream()
	wantResponse(t, node.do("DELETE", "/v1/tokens/reader", "", rootAuth), http.StatusNoContent)
	feed.Add(api.Event{Type: api.EventMember, Node: "secret"})
	if body := <-ended; strings.Contains(body, "secret") {
		t.Errorf("the stream continued after its token was revoked: %s", body)
	}
}

func TestAStreamOfEventsIsOneRejectedRequest(t *testing.T) {
	feed := NewFeed()
	node := newTestNode(t, func(c *Config) { c.Events = feed })
	ended := make(chan string)
	go func() { ended <- node.do("GET", "/v1/events?past", "").body }()
	node.awaitStream()
	for i := range 3 {
		feed.Add(api.Event{Type: api.EventMember, Node: fmt.Sprint(i)})
	}
	feed.Close()
	<-ended
	if list := node.service.Guard.Status().Rejected; len(list) != 1 || list[0].Requests != 1 {
		t.Errorf("got the rejections %+v, want a single request", list)
	}
}
