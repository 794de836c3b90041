package server

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
	"github.com/rlstore/rlstore/internal/util/poll"
)

// eventPollInterval is how often a node looks for new leaders and members. If a shard changes its leader
// twice in that time, only the last change becomes an event. Changes to the catalog are never missed.
const eventPollInterval = 200 * time.Millisecond

// watchEvents waits until the node is ready, then sends changes to the feed until ctx ends.
func (s *Server) watchEvents(ctx context.Context) {
	select {
	case <-s.ready:
	case <-ctx.Done():
		return
	}
	cluster := s.baseline
	poll.Every(ctx, eventPollInterval, func(context.Context) {
		s.report(updateCluster(&cluster, s.node.Cluster()))
		s.reportCatalog() // a snapshot may have replaced the catalog without a call to onApply
	})
}

// reportIfReady reports events only once the node is ready. Before that, they come from replaying old log
// entries.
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
			s.recorder.ForgetPolicy(e.Policy)
		}
	}
}

func (s *Server) onApply(group uint32, _ *raft.Log) {
	if group == 0 {
		s.reportCatalog()
	}
}

// reportCatalog reports what has changed in the catalog since the last call.
func (s *Server) reportCatalog() {
	s.reportedMu.Lock()
	defer s.reportedMu.Unlock()
	if s.reported == nil {
		return
	}
	if next := s.node.Catalog(); next.Revision != s.reported.Revision {
		s.report(catalogEvents(s.reported, next))
		s.reported = next
	}
}

// updateCluster replaces *known with next, and returns the differences.
func updateCluster(known *api.Cluster, next api.Cluster) []api.Event {
	for i, n := range next.Nodes {
		if !n.Reachable { // it can't tell us, so assume that nothing has changed
			next.Nodes[i].Draining = slices.ContainsFunc(known.Nodes, func(old api.ClusterNode) bool {
				return old.ID == n.ID && old.Draining
			})
		}
	}
	events := append(memberEvents(*known, next), leaderEvents(*known, next)...)
	*known = next
	return events
}

func memberEvents(before, after api.Cluster) (events []api.Event) {
	unmatched := map[string]api.ClusterNode{}
	for _, n := range before.Nodes {
		unmatched[n.ID] = n
	}
	for _, n := range after.Nodes {
		old, ok := unmatched[n.ID]
		delete(unmatched, n.ID)
		if !ok {
			events = append(events, api.Event{Type: api.EventMember, Node: n.ID, Change: "joined"})
		}
		if n.Draining && !old.Draining {
			events = append(events, api.Event{Type: api.EventDrain, Node: n.ID, Change: "begun"})
		} else if old.Draining && !n.Draining {
			events = append(events, api.Event{Type: api.EventDrain, Node: n.ID, Change: "ended"})
		}
	}
	for _, n := range before.Nodes {
		if _, gone := unmatched[n.ID]; gone {
			events = append(events, api.Event{Type: api.EventMember, Node: n.ID, Change: "removed"})
		}
	}
	return events
}

func leaderEvents(before, after api.Cluster) (events []api.Event) {
	for i, shard := range after.Shards {
		var old, current string
		if i < len(before.Shards) && before.Shards[i].Leader != nil {
			old = *before.Shards[i].Leader
		}
		if shard.Leader != nil {
			current = *shard.Leader
		}
		if old != current {
			events = append(events, api.Event{Type: api.EventLeader, Shard: &shard.ID, Node: current, Term: shard.Term})
		}
	}
	return events
}

// catalogEvents returns the differences between two states, in the order of revisions.
func catalogEvents(before, after *catalogfsm.View) (events []api.Event) {
	for name, p := range after.Policies {
		var since uint64
		if old := before.Policies[name]; old != nil {
			since = old.Doc.Revision
		}
		if p.Doc.Revision == since {
			continue
		}
		for _, r := range p.Revisions() {
			if r.Revision <= since {
				break
			}
			events = append(events, api.Event{
				Type: api.EventPolicy, Policy: name, Change: r.Change, Override: r.Override, Revision: r.Revision,
			})
			if r.Change == api.PolicyRestored { // earlier changes happened in another cluster
				break
			}
		}
	}
	for name := range before.Policies {
		if after.Policies[name] == nil {
			events = append(events, api.Event{
				Type: api.EventPolicy, Policy: name, Change: "deleted", Revision: after.Revision,
			})
		}
	}
	if e := after.Enforcement; e != before.Enforcement {
		events = append(events, api.Event{Type: api.EventEnforcement, Change: e.Enforcement, Revision: e.Revision})
	}
	slices.SortStableFunc(events, func(x, y api.Event) int {
		return cmp.Or(cmp.Compare(x.Revision, y.Revision), cmp.Compare(x.Policy, y.Policy))
	})
	return events
}
