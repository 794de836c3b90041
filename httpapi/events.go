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
	idPrefix string // random prefix of event ids, to tell them apart from other feeds' ids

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
		idPrefix: newID()[:12],
		next:     1, ring: make([]feedEvent, feedSize), more: make(chan struct{}),
	}
}

// Add appends an event. The oldest one is dropped if the feed is full.
func (f *Feed) Add(e api.Event) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return
	}
	f.ring[f.next%feedSize] = feedEvent{e.Policy, fmt.Appendf(nil, "id: %s-%d\nevent: %s\ndata: %s\n", f.idPrefix, f.next, e.Type, encode(e))}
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

// backlog is what a stream has yet to send.
type backlog struct {
	text   []byte
	next   uint64          // number of the first event after text
	more   <-chan struct{} // closed when there is more to read
	missed bool            // the feed has already dropped some of the events; text is empty
	closed bool            // no more events will follow
}

// since returns the events that c may see, starting with event number at.
func (f *Feed) since(at uint64, c *caller) backlog {
	f.mu.Lock()
	defer f.mu.Unlock()
	b := backlog{next: f.next, more: f.more, missed: at+feedSize < f.next, closed: f.closed}
	for ; !b.missed && at < f.next; at++ {
		if e := &f.ring[at%feedSize]; c.canSee(e.policy) {
			b.text = append(b.text, e.text...)
		}
	}
	return b
}

// start returns the number of a new stream's first event. A stream resumes after lastID if that is set.
// Otherwise it starts with the oldest event if past is true, or else with the next one. gap means that events
// after lastID may be missing.
func (f *Feed) start(lastID string, past bool) (at uint64, gap bool) {
	f.mu.Lock()
	defer f.mu.Unlock()
	oldest := max(f.next, feedSize+1) - feedSize
	switch {
	case lastID == "" && past:
		return oldest, false
	case lastID == "":
		return f.next, false
	}
	idPrefix, number, _ := strings.Cut(lastID, "-")
	n, err := strconv.ParseUint(number, 10, 64)
	if err != nil || idPrefix != f.idPrefix || n >= f.next || n+1 < oldest {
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
	if r.Method != http.MethodHead && send(hello) {
		s.sendEvents(r, at, follow, send)
	}
	return nil
}

// sendEvents sends the events from number at onward. With follow, it keeps waiting for new ones.
func (s *service) sendEvents(r *http.Request, at uint64, follow bool, send func([]byte) bool) {
	beat := time.NewTicker(heartbeat)
	defer beat.Stop()
	for {
		c, err := s.authorize(r, callerOf(r.Context()).route)
		if err != nil {
			return // the token has expired or was revoked, or auth was enabled
		}
		b := s.Events.since(at, c)
		if b.missed {
			s.metrics.droppedEvents.Add(float64(b.next - at))
			send(streamEvent(api.EventSlow))
			return
		}
		if len(b.text) > 0 && !send(b.text) {
			s.metrics.droppedEvents.Add(float64(b.next - at))
			return
		}
		if b.closed || !follow {
			return
		}
		at = b.next
		select {
		case <-b.more:
		case <-r.Context().Done():
			return
		case <-beat.C:
			if !send([]byte(":\n\n")) {
				return
			}
		}
	}
}

// streamEvent returns an event about the stream itself. It has no id.
func streamEvent(kind string) []byte {
	return fmt.Appendf(nil, "event: %s\ndata: %s\n", kind, encode(api.Event{Type: kind}))
}
