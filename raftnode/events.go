package raftnode

import (
	"context"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/raftnode/relay"
	"github.com/rlstore/rlstore/raftnode/rpc"
)

// fetchEventsEvery is how often a node looks for new events in the statuses that it has.
const fetchEventsEvery = 500 * time.Millisecond

// relayEvents handles the events of an entry that a replica of this node has applied.
func (n *Node) relayEvents(shard uint32, l *raft.Log, events []api.Event) {
	at := relay.Position{Term: l.Term, Index: l.Index}
	n.events.Applied(relay.Entry{Shard: shard, Position: at, AppendedAt: l.AppendedAt, Events: events},
		n.CatalogView().HasGrown())
}

// fetchEvents gets the events of other nodes' replicas, unless every node has always had every shard.
func (n *Node) fetchEvents(ctx context.Context) {
	if !n.CatalogView().HasGrown() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, rpc.Timeout)
	defer cancel()
	var fetching sync.WaitGroup
	defer fetching.Wait()
	for _, m := range n.peers.Others() {
		if status, ok := n.peers.Status(m.ID); ok && n.events.Observe(&status) {
			fetching.Go(func() {
				n.events.Fetch(&status, func(skip uint64) (p relay.Page, err error) {
					err = rpc.Call(ctx, n.port, m, rpc.MethodEvents, skip, &p)
					return p, err
				})
			})
		}
	}
}

func (n *Node) handleEvents(_ context.Context, skip uint64) (any, error) {
	return n.events.Page(skip), nil
}
