package httpapi

import (
	"fmt"
	"strconv"
	"strings"
	"sync"

	"github.com/rlstore/rlstore/api"
)

// feedSize is the number of recent events to keep.
const feedSize = 1024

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
	return &Feed{idPrefix: newID()[:12], next: 1, ring: make([]feedEvent, feedSize), more: make(chan struct{})}
}

// Add appends an event. The oldest one is dropped if the feed is full.
func (f *Feed) Add(e api.Event) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed {
		return
	}
	f.ring[f.next%feedSize] = feedEvent{e.Policy,
		fmt.Appendf(nil, "id: %s-%d\nevent: %s\ndata: %s\n", f.idPrefix, f.next, e.Type, encode(e))}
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

// since returns the events from number at onward, except those whose policy isn't visible.
func (f *Feed) since(at uint64, visible func(policy string) bool) backlog {
	f.mu.Lock()
	defer f.mu.Unlock()
	b := backlog{next: f.next, more: f.more, missed: at+feedSize < f.next, closed: f.closed}
	for ; !b.missed && at < f.next; at++ {
		if e := &f.ring[at%feedSize]; visible(e.policy) {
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
