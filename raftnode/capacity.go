package raftnode

import (
	"cmp"
	"context"
	"maps"
	"time"

	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/observe/capacity"
)

// logShortageEvery is how often the log repeats a warning of package capacity, even if it comes and goes.
const logShortageEvery = time.Hour

// watchCapacity keeps Node.capacity current until ctx ends, so that a status never waits for a shard's lock.
func (n *Node) watchCapacity(ctx context.Context) {
	logged := map[string]time.Time{}
	var memory map[string]int64
	poll.Every(ctx, time.Second, func(context.Context) {
		if !n.CatalogUsable() { // its limits may be long outdated
			n.capacity.Store(nil)
			return
		}
		memory = n.memberMemory(memory)
		report := n.assessCapacity(memory)
		n.capacity.Store(report)
		maps.DeleteFunc(logged, func(_ string, at time.Time) bool { return time.Since(at) >= logShortageEvery })
		for _, w := range report.Warnings {
			if logged[w.Fact].IsZero() {
				logged[w.Fact] = time.Now()
				n.logger.Warn(w.String())
			}
		}
	})
}

// memberMemory returns [capacity.Facts.NodeMemory]. A member that is down keeps its last value.
func (n *Node) memberMemory(last map[string]int64) map[string]int64 {
	memory := map[string]int64{string(n.self.ID): n.cfg.Memory}
	for _, m := range n.peers.Others() {
		status, _ := n.peers.Status(m.ID)
		memory[string(m.ID)] = cmp.Or(status.Memory, last[string(m.ID)])
	}
	return memory
}

// assessCapacity includes the shards that this node only follows.
func (n *Node) assessCapacity(memory map[string]int64) *capacity.Report {
	facts := capacity.Facts{View: n.CatalogView(), NodeMemory: memory}
	for _, s := range n.groups.Shards() {
		shard := capacity.Shard{ID: s.ID, Policies: s.Machine.PolicySizes(), Stats: s.Machine.Stats()}
		if shard.Slots > 0 {
			facts.Shards = append(facts.Shards, shard)
		}
	}
	return capacity.Assess(&facts)
}

func (n *Node) lastCapacity() *capacity.Report { return cmp.Or(n.capacity.Load(), &capacity.Report{}) }

func (n *Node) affordableBucketMemory() int64 {
	facts := capacity.Facts{View: n.CatalogView(), NodeMemory: n.memberMemory(n.lastCapacity().NodeMemory)}
	return int64(facts.Affordable())
}
