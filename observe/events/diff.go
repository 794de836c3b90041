package events

import (
	"cmp"
	"slices"
	"strings"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm/catalogfsm"
)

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
			events = append(events, api.Event{Type: api.EventMember, Node: n.ID, Change: api.MemberJoined})
		}
		if n.Draining && !old.Draining {
			events = append(events, api.Event{Type: api.EventDrain, Node: n.ID, Change: api.DrainBegun})
		} else if old.Draining && !n.Draining {
			events = append(events, api.Event{Type: api.EventDrain, Node: n.ID, Change: api.DrainEnded})
		}
	}
	for _, n := range before.Nodes {
		if _, gone := unmatched[n.ID]; gone {
			events = append(events, api.Event{Type: api.EventMember, Node: n.ID, Change: api.MemberRemoved})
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
	for _, name := range editedPolicies(before, after) {
		events = append(events, policyEvents(name, before, after)...)
	}
	if e := after.Enforcement; e != before.Enforcement {
		events = append(events, api.Event{Type: api.EventEnforcement, Change: e.Enforcement, Revision: e.Revision})
	}
	if r := after.Repair; r != before.Repair && r.Member != "" {
		name, _, _ := strings.Cut(r.Member, "#")
		events = append(events, api.Event{Type: api.EventRepair, Node: name, Change: r.Action, Revision: r.Revision})
	}
	slices.SortStableFunc(events, func(x, y api.Event) int {
		return cmp.Or(cmp.Compare(x.Revision, y.Revision), cmp.Compare(x.Policy, y.Policy))
	})
	return events
}

// editedPolicies returns the names of the policies that may differ between two states.
func editedPolicies(before, after *catalogfsm.View) (names []string) {
	if edits := after.EditsSince(before); edits != nil {
		for _, e := range edits {
			names = append(names, e.Policy)
		}
		return names
	}
	for name := range after.Policies() {
		names = append(names, name)
	}
	for name := range before.Policies() {
		if after.Policy(name) == nil {
			names = append(names, name)
		}
	}
	return names
}

// policyEvents returns the differences between two states of a policy.
func policyEvents(name string, before, after *catalogfsm.View) (events []api.Event) {
	old, p := before.Policy(name), after.Policy(name)
	var since uint64
	switch {
	case old == nil && p == nil:
		return nil
	case p == nil:
		return []api.Event{{Type: api.EventPolicy, Policy: name, Change: api.PolicyDeleted, Revision: after.Revision}}
	case old != nil:
		since = old.Doc.Revision
	}
	for _, r := range p.Revisions() {
		if r.Revision <= since {
			break
		}
		events = append(events, api.Event{
			Type: api.EventPolicy, Policy: name, Change: r.Change, Revision: r.Revision,
			Override: r.Override, Network: r.Network,
		})
		if r.Change == api.PolicyRestored { // earlier changes happened in another cluster
			break
		}
	}
	return events
}
