// Package events notifies operators of changes to a cluster's policies, members and leaders. A [Watcher] turns the
// changes that a node observes into events, and a [Feed] keeps the recent ones for GET /v1/events. Events aren't
// replicated, so each node has its own feed.
package events

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"strings"
	"sync"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/security/access"
)

// FeedSize is the number of recent events that a feed keeps.
const FeedSize = 1024

// Feed keeps the recent events of a node, and numbers them. It is safe for concurrent use.
type Feed struct {
	idPrefix string // random, so that a reader can't resume with an id from another node or process

	mu     sync.Mutex    // guards the fields below
	next   uint64        // number of the next event; the first is 1
	ring   []*Entry      // event n is ring[n%FeedSize]
	more   chan struct{} // closed when there is a new event, and by Close
	closed bool
	parts  map[string]*Feed // see For; the keys are namespaces, with commas

	reader api.Token // has the namespaces of a part
}

// Entry is an event in a feed. All readers share it, so they must not change it.
type Entry struct {
	ID    string // for [Feed.After]
	Event api.Event
}

// NewFeed returns an empty feed.
func NewFeed() *Feed {
	return &Feed{
		idPrefix: fmt.Sprintf("%012x-", rand.Uint64N(1<<48)),
		next:     1, ring: make([]*Entry, FeedSize), more: make(chan struct{}), parts: map[string]*Feed{},
	}
}

// For returns the feed for readers that are limited to some namespaces. It has only their events, so those of other
// teams push none out. It lasts as long as f, so that readers can resume. Only admins can create sets of namespaces.
func (f *Feed) For(namespaces []string) *Feed {
	if len(namespaces) == 0 {
		return f
	}
	name := strings.Join(namespaces, ",")
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.parts[name] == nil {
		part := NewFeed()
		part.reader.Namespaces = namespaces
		for n := max(f.next, FeedSize+1) - FeedSize; n < f.next; n++ {
			part.Add(f.ring[n%FeedSize].Event)
		}
		part.closed = f.closed
		f.parts[name] = part
	}
	return f.parts[name]
}

// Add appends an event. The oldest one is dropped if the feed is full.
func (f *Feed) Add(e api.Event) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.closed || !access.Sees(&f.reader, e.Policy) {
		return
	}
	for _, part := range f.parts {
		part.Add(e)
	}
	f.ring[f.next%FeedSize] = &Entry{f.ID(f.next), e}
	f.next++
	close(f.more)
	f.more = make(chan struct{})
}

// Close tells readers that no more events will follow.
func (f *Feed) Close() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !f.closed {
		f.closed = true
		close(f.more)
	}
	for _, part := range f.parts {
		part.Close()
	}
}

// Next returns the number that the next event will get.
func (f *Feed) Next() uint64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.next
}

// ID returns the id of the event with this number. The number 0 gives an id that comes before the first event.
func (f *Feed) ID(number uint64) string { return f.idPrefix + strconv.FormatUint(number, 10) }

// Oldest returns the number of the oldest event that the feed still has.
func (f *Feed) Oldest() uint64 { return max(f.Next(), FeedSize+1) - FeedSize }

// After returns the number of the event that follows the one with this id. If the id is from another feed, or that
// event has been dropped, After returns the number of the oldest event and reports a gap.
func (f *Feed) After(id string) (number uint64, gap bool) {
	digits, ours := strings.CutPrefix(id, f.idPrefix)
	last, err := strconv.ParseUint(digits, 10, 64)
	if oldest := f.Oldest(); !ours || err != nil || last >= f.Next() || last+1 < oldest {
		return oldest, true
	}
	return last + 1, false
}

// Backlog is what a reader has not seen yet.
type Backlog struct {
	Entries []*Entry
	Next    uint64          // where to read next
	More    <-chan struct{} // closed when there is more to read
	Missed  bool            // the feed has already dropped some of the events; Entries is empty
	Closed  bool            // no more events will follow
}

// Read returns the events from this number onward.
func (f *Feed) Read(from uint64) Backlog {
	f.mu.Lock()
	defer f.mu.Unlock()
	b := Backlog{Next: f.next, More: f.more, Missed: from+FeedSize < f.next, Closed: f.closed}
	for n := from; !b.Missed && n < f.next; n++ {
		b.Entries = append(b.Entries, f.ring[n%FeedSize])
	}
	return b
}
