// Package relay delivers every shard's events to every node once, regardless of which replicas the node has.
//
// Each node keeps the most recent entries with events that its replicas have applied, and publishes their count in its
// status so that other nodes can fetch the new ones. An entry therefore arrives from every node assigned to its shard,
// and isn't lost if one of them fails or the shard moves. A node reports only the first copy.
package relay

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/raftnode/member"
	"github.com/rlstore/rlstore/raftnode/peers"
)

const (
	maxKept    = 16_384 // events; other nodes fetch about once a second
	pageEvents = 1000   // a page ends after the entry that reaches this number
	maxSeen    = 4096   // entries of each shard; older ones count as reported
)

// Entry is a log entry with events.
type Entry struct {
	Shard uint32 `json:"shard"`
	Position
	AppendedAt time.Time   `json:"at"` // by the leader's clock
	Events     []api.Event `json:"events"`
}

// Position identifies an entry in its shard. An index alone can repeat after a loss of power.
type Position struct {
	Term  uint64 `json:"term"`
	Index uint64 `json:"index"`
}

func (p Position) compare(o Position) int {
	return cmp.Or(cmp.Compare(p.Term, o.Term), cmp.Compare(p.Index, o.Index))
}

// Page is a part of the entries that a node keeps.
type Page struct {
	Entries []Entry `json:"entries"`
	Next    uint64  `json:"next"` // the argument for the next [Relay.Page]
}

// Relay is safe for concurrent use.
type Relay struct {
	report  func(events []api.Event, appendedAt time.Time)
	created time.Time

	mu         sync.Mutex
	kept       []Entry
	keptEvents int
	count      uint64                // of all entries that were ever kept
	seen       map[uint32][]Position // by shard; sorted
	atStart    map[uint32]uint64     // by shard: its last index when this node first heard of its leader
	cursors    map[member.ID]cursor
}

// cursor says how much this node has fetched from another.
type cursor struct {
	process string
	next    uint64
}

// New returns a relay that calls report, which must not block.
func New(report func(events []api.Event, appendedAt time.Time)) *Relay {
	return &Relay{
		report: report, created: time.Now(),
		seen: map[uint32][]Position{}, atStart: map[uint32]uint64{}, cursors: map[member.ID]cursor{},
	}
}

// Applied handles an entry of this node's replicas. mayBeOld says that the replica may be new, and replaying its log.
func (r *Relay) Applied(e Entry, mayBeOld bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for r.keptEvents >= maxKept {
		r.keptEvents -= len(r.kept[0].Events)
		r.kept[0], r.kept = Entry{}, r.kept[1:]
	}
	r.kept, r.keptEvents, r.count = append(r.kept, e), r.keptEvents+len(e.Events), r.count+1
	r.reportOnce(e, mayBeOld)
}

func (r *Relay) reportOnce(e Entry, mayBeOld bool) {
	seen := r.seen[e.Shard]
	i, found := slices.BinarySearchFunc(seen, e.Position, Position.compare)
	if found || i == 0 && len(seen) == maxSeen || mayBeOld && r.predatesNode(e) {
		return
	}
	seen = slices.Insert(seen, i, e.Position)
	r.seen[e.Shard] = seen[max(0, len(seen)-maxSeen):]
	r.report(e.Events, e.AppendedAt)
}

// predatesNode also checks the index, so that a wrong clock hides no events.
func (r *Relay) predatesNode(e Entry) bool {
	index, known := r.atStart[e.Shard]
	return e.AppendedAt.Before(r.created) && (!known || e.Index <= index)
}

// Count returns the value of [peers.Status.EventEntries].
func (r *Relay) Count() uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.count
}

// Page returns kept entries, without the first skip that this node has ever had.
func (r *Relay) Page(skip uint64) Page {
	r.mu.Lock()
	defer r.mu.Unlock()
	first := r.count - uint64(len(r.kept))
	p := Page{Next: max(skip, first)}
	for events := 0; p.Next < r.count && events < pageEvents; p.Next++ {
		e := r.kept[p.Next-first]
		p.Entries, events = append(p.Entries, e), events+len(e.Events)
	}
	return p
}

// Observe notes another node's status. It reports whether [Relay.Fetch] would find something.
func (r *Relay) Observe(s *peers.Status) (hasNews bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, replica := range s.Replicas {
		if _, known := r.atStart[replica.Group]; !known && replica.Serving {
			r.atStart[replica.Group] = replica.LastCommand
		}
	}
	if r.cursors[s.ID].process != s.ProcessID {
		r.cursors[s.ID] = cursor{process: s.ProcessID}
	}
	return r.cursors[s.ID].next < s.EventEntries
}

// Fetch reports the new events of another node. page calls its [Relay.Page]. If that fails, the next Fetch continues.
func (r *Relay) Fetch(s *peers.Status, page func(skip uint64) (Page, error)) {
	for r.Observe(s) {
		r.mu.Lock()
		skip := r.cursors[s.ID].next
		r.mu.Unlock()
		p, err := page(skip)
		if err != nil || len(p.Entries) == 0 {
			return
		}
		r.mu.Lock()
		for _, e := range p.Entries {
			r.reportOnce(e, true)
		}
		r.cursors[s.ID] = cursor{s.ProcessID, p.Next}
		r.mu.Unlock()
	}
}
