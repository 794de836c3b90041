package activity

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/policy/describe"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/observe/activity/denials"
)

// denialsPart is one node's answer to a search for denials.
type denialsPart struct {
	api.DenialList
	Off     bool                 `json:"off,omitempty"`     // the node keeps no record
	Removed map[string]time.Time `json:"removed,omitempty"` // when the node first saw each member id as removed
}

// Denials returns the newest denials that match filter, and says what may be missing. If namespaces is not empty, the
// result is limited to those namespaces.
func (c *Cluster) Denials(ctx context.Context, filter api.DenialQuery, namespaces []string) api.DenialList {
	q := query{Denials: &filter, Policy: filter.Policy, Namespaces: namespaces}
	parts, silent := askAll[denialsPart](ctx, c, denialsTimeout, q)
	var lists []api.DenialList
	var off []string
	for _, node := range slices.Sorted(maps.Keys(parts)) {
		part := parts[node]
		lists = append(lists, part.DenialList)
		if part.Off {
			off = append(off, node)
		}
	}
	list := denials.Merge(filter.Limit, slices.Values(lists))
	list.Missing = append(silent, off...)

	addGap := func(format string, nodes []string) {
		if len(nodes) > 0 {
			list.Incomplete = append(list.Incomplete, fmt.Sprintf(format, describe.And(nodes)))
		}
	}
	addGap("The records of %s could not be read; see 'rlstore status'.", silent)
	addGap("Denials are not recorded on %s; see --denials-size.", off)
	addGap("A node's record is lost when the node is removed or replaced, which happened to %s.",
		c.removedSince(filter.Since, parts))
	if c.RestoredAt != nil {
		if at := c.RestoredAt(); !at.IsZero() && at.Add(time.Second).After(filter.Since) {
			list.Incomplete = append(list.Incomplete, fmt.Sprintf("A backup was restored at %s UTC. If it came from "+
				"another cluster, that cluster's denials are missing.", at.UTC().Format(time.DateTime)))
		}
	}
	list.Incomplete = append(list.Incomplete, describe.DroppedDenials(list)...)
	if set, ok := c.Recorder.policy(filter.Policy); ok && (set.Mode != wire.ModeStrict || set.Promoted != nil) {
		list.Incomplete = append(list.Incomplete,
			"Go clients and edges can deny takes of this policy from memory, and those denials are not recorded.")
	}
	return list
}

// removedSince returns the names of the removed nodes that may still have been members at the given time.
func (c *Cluster) removedSince(since time.Time, parts map[string]denialsPart) (names []string) {
	recent := map[string]bool{} // by member id
	for _, id := range c.removedMembers() {
		recent[id] = true
	}
	for _, part := range parts { // this node's catalog may be behind
		for id := range part.Removed {
			recent[id] = true
		}
	}
	for _, part := range parts {
		for id, seen := range part.Removed {
			if seen.Before(since) {
				delete(recent, id)
			}
		}
	}
	for id := range recent {
		name, _, _ := strings.Cut(id, "#")
		names = append(names, name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

func (c *Cluster) removedMembers() []string {
	if c.RemovedMembers == nil {
		return nil
	}
	return c.RemovedMembers()
}

// localDenials searches this node's record.
func (c *Cluster) localDenials(ctx context.Context, q query) (denialsPart, error) {
	log := c.Recorder.denials
	if log == nil {
		return denialsPart{Off: true}, nil
	}
	list, err := log.Search(ctx, *q.Denials, q.matches)
	list.Incomplete = log.Gaps(c.NodeID, *q.Denials)
	return denialsPart{DenialList: list, Removed: log.NoteRemoved(time.Now(), c.removedMembers())}, err
}
