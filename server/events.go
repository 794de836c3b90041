package server

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
)

// eventsEvery is how often a node looks for new leaders and members. If a shard changes its leader
// twice in that time, only the last change becomes an event. Changes of the catalog are never missed.
const eventsEvery = 200 * time.Millisecond

// watchEvents sends changes to the feed from when the node is ready until ctx ends.
func (s *Server) watchEvents(ctx context.Context) {
	select {
	case <-s.ready:
	case <-ctx.Done():
		return
	}
	tick := time.NewTicker(eventsEvery)
	defer tick.Stop()
	cluster := s.before
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		next := s.node.Cluster()
		s.report(clusterEvents(cluster, next))
		cluster = next
		s.catalog.changed() // a snapshot may have replaced it
	}
}

// reportIfReady drops the events of old entries, which a node applies again when it starts.
func (s *Server) reportIfReady(events []api.Event) {
	select {
	case <-s.ready:
		s.report(events)
	default:
	}
}

func (s *Server) report(events []api.Event) {
	at := time.Now().UTC().Format("2006-01-02T15:04:05.000Z07:00")
	for _, e := range events {
		e.At = at
		s.feed.Add(e)
		s.audit.Event(e)
		if e.Type == api.EventPolicy && e.Change == "deleted" {
			s.limiter.Forget(e.Policy)
		}
	}
}

// catalogWatch reports changes of the catalog.
type catalogWatch struct {
	server *Server

	mu   sync.Mutex       // guards view
	view *catalogfsm.View // the last one reported; nil until the node is ready
}

// start makes later changes events.
func (w *catalogWatch) start() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.view = w.server.node.Catalog()
}

// applied implements [raftnode.Config.OnApply].
func (w *catalogWatch) applied(group uint32, _ *raft.Log) {
	if group == 0 {
		w.changed()
	}
}

func (w *catalogWatch) changed() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.view == nil {
		return
	}
	if next := w.server.node.Catalog(); next.Revision != w.view.Revision {
		w.server.report(catalogEvents(w.view, next))
		w.view = next
	}
}

// clusterEvents returns the differences between a and b.
func clusterEvents(a, b api.Cluster) (events []api.Event) {
	was := map[string]api.ClusterNode{}
	for _, n := range a.Nodes {
		was[n.ID] = n
	}
	for _, n := range b.Nodes {
		old, ok := was[n.ID]
		delete(was, n.ID)
		if !ok {
			events = append(events, api.Event{Type: api.EventMember, Node: n.ID, Change: "joined"})
		}
		if n.Draining && !old.Draining {
			events = append(events, api.Event{Type: api.EventDrain, Node: n.ID, Change: "begun"})
		} else if old.Draining && !n.Draining && n.Reachable {
			events = append(events, api.Event{Type: api.EventDrain, Node: n.ID, Change: "ended"})
		}
	}
	for _, n := range a.Nodes {
		if _, gone := was[n.ID]; gone {
			events = append(events, api.Event{Type: api.EventMember, Node: n.ID, Change: "removed"})
		}
	}
	for i, shard := range b.Shards {
		var old, now string
		if i < len(a.Shards) && a.Shards[i].Leader != nil {
			old = *a.Shards[i].Leader
		}
		if shard.Leader != nil {
			now = *shard.Leader
		}
		if old != now {
			events = append(events, api.Event{Type: api.EventLeader, Shard: &shard.ID, Node: now, Term: shard.Term})
		}
	}
	return events
}

// catalogEvents returns the differences between a and b, in the order of revisions.
func catalogEvents(a, b *catalogfsm.View) (events []api.Event) {
	for name, p := range b.Policies {
		var since uint64
		if old := a.Policies[name]; old != nil {
			since = old.Doc.Revision
		}
		if p.Doc.Revision == since {
			continue
		}
		for _, r := range p.Revisions() {
			if r.Revision <= since {
				break
			}
			events = append(events, api.Event{Type: api.EventPolicy, Policy: name, Change: r.Change, Override: r.Override, Revision: r.Revision})
			if r.Change == api.PolicyRestored { // earlier changes are those of another cluster
				break
			}
		}
	}
	for name := range a.Policies {
		if b.Policies[name] == nil {
			events = append(events, api.Event{Type: api.EventPolicy, Policy: name, Change: "deleted", Revision: b.Revision})
		}
	}
	if e := b.Enforcement; e != a.Enforcement {
		events = append(events, api.Event{Type: api.EventEnforcement, Change: e.Enforcement, Revision: e.Revision})
	}
	slices.SortStableFunc(events, func(x, y api.Event) int {
		return cmp.Or(cmp.Compare(x.Revision, y.Revision), cmp.Compare(x.Policy, y.Policy))
	})
	return events
}
