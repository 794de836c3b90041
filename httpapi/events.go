package httpapi

import (
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
)

const (
	feedSize     = 1024             // number of recent events to keep
	heartbeat    = 15 * time.Second // proxies close connections that look idle
	writeTimeout = 10 * time.Second // for each write to a stream
)

// Feed keeps the recent events of a node. It is safe for concurrent use.
type Feed struct {
	boot string // random prefix of event ids, so that ids of other feeds are recognized

	mu     sync.Mutex    // guards the fields below
	next   uint64        // number of the next event; the first is 1
	ring   []feedEvent   // event n is ring[n%feedSize]
	more   chan struct{} // closed when there is a new event, and by Close
	closed bool
}

type feedEvent struct {
	policy string // "" if it is not about a policy
	text   []byte
}

// NewFeed returns an empty feed.
func NewFeed() *Feed {
	return &Feed{
		boot: newID()[:12],
		next: 1, ring: make([]feedEvent, feedSize), more: make(chan struct{}),
	}
}

// Add appends an event. The oldest one is dropped if the feed is full.
func (f *Feed) Add(e api.Event) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return
	}
	f.ring[f.next%feedSize] = feedEvent{e.Policy, fmt.Appendf(nil, "id: %s-%d\nevent: %s\ndata: %s\n", f.boot, f.next, e.Type, encode(e))}
	f.next++
	close(f.more)
	f.more = make(chan struct{})
}

// Close ends all streams after they have sent the remaining events.
func (f *Feed) Close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.closed {
		f.closed = true
		close(f.more)
	}
}

// since returns the events from number at on that c may see, and the number of the next one. late means that event
// at was already dropped; then text is empty. ended means that the feed is closed.
func (f *Feed) since(at uint64, c *caller) (text []byte, next uint64, more <-chan struct{}, late, ended bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	late = at+feedSize < f.next
	if late {
		return nil, f.next, f.more, true, f.closed
	}
	for ; at < f.next; at++ {
		if e := &f.ring[at%feedSize]; c.sees(e.policy) {
			text = append(text, e.text...)
		}
	}
	return text, at, f.more, false, f.closed
}

// start returns the first event for a new stream: the one after lastID, if that is set; otherwise
// the oldest with past, and the next one without. gap means that events after lastID may be missing.
func (f *Feed) start(lastID string, past bool) (at uint64, gap bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	oldest := max(f.next, feedSize+1) - feedSize
	switch {
	case lastID != "":
	case past:
		return oldest, false
	default:
		return f.next, false
	}
	boot, number, _ := strings.Cut(lastID, "-")
	n, err := strconv.ParseUint(number, 10, 64)
	if err != nil || boot != f.boot || n >= f.next || n+1 < oldest {
		return oldest, true
	}
	return n + 1, false
}

// events streams server-sent events until the caller disconnects or is too slow, or the node stops.
func (s *service) events(w http.ResponseWriter, r *http.Request) error {
	follow, err := boolParameter(r, "follow", true)
	if err != nil {
		return err
	}
	past, err := boolParameter(r, "past", !follow)
	if err != nil {
		return err
	}
	c := callerOf(r.Context())
	if err := c.reserve(requestBytes); err != nil {
		return err
	}
	defer c.done()
	s.metrics.streams.Inc()
	defer s.metrics.streams.Dec()
	at, gap := s.Events.start(r.Header.Get("Last-Event-ID"), past)
	rc := http.NewResponseController(w)
	rc.SetReadDeadline(time.Time{}) // the server's deadline would end the stream
	w.Header().Set("Content-Type", api.MediaEvents)
	w.Header()["Cache-Control"] = noStore
	w.WriteHeader(http.StatusOK)
	send := func(text []byte) bool {
		rc.SetWriteDeadline(time.Now().Add(writeTimeout))
		_, err := w.Write(text)
		return err == nil && rc.Flush() == nil
	}
	hello := []byte(": events of this node\n\n")
	if gap {
		hello = streamEvent(api.EventGap)
	}
	if r.Method == http.MethodHead || !send(hello) {
		return nil
	}
	beat := time.NewTicker(heartbeat)
	defer beat.Stop()
	for {
		c, err := s.authorize(r, callerOf(r.Context()).route)
		if err != nil {
			return nil // the token has expired or was revoked, or auth was enabled
		}
		text, next, more, late, ended := s.Events.since(at, c)
		if late {
			s.metrics.droppedEvents.Add(float64(next - at))
			send(streamEvent(api.EventSlow))
			return nil
		}
		if len(text) > 0 && !send(text) {
			s.metrics.droppedEvents.Add(float64(next - at))
			return nil
		}
		at = next
		if ended || !follow {
			return nil
		}
		select {
		case <-more:
		case <-r.Context().Done():
			return nil
		case <-beat.C:
			if !send([]byte(":\n\n")) {
				return nil
			}
		}
	}
}

// streamEvent returns an event about the stream itself. It has no id.
func streamEvent(kind string) []byte {
	return fmt.Appendf(nil, "event: %s\ndata: %s\n", kind, encode(api.Event{Type: kind}))
}
