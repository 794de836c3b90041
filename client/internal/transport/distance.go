package transport

import (
	"context"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/internal/batcher"
	"github.com/rlstore/rlstore/internal/util/backoff"
)

// ColdTrips is how many round trips a request takes on a new connection: for TCP, for TLS, and for itself.
const ColdTrips = 3

const (
	// pingsPerCheck is how many pings in a row must be slow before a node counts as far away.
	pingsPerCheck = 2
	// recheckTime is the shortest time between two checks of a node that is near, but answers batches slowly.
	recheckTime = 5 * time.Second
	// warmInterval is how often the connections to a far node are used. Many gateways close them after a minute.
	warmInterval = 45 * time.Second
	// warmTime is how long they stay open after the last batch.
	warmTime = time.Hour
)

// distance is what the client knows about the network delay to a node.
//
// A slow batch doesn't show that a node is far away, because the store may be busy or have a slow disk. So it only
// starts pings, which a node answers without its log. The fastest answer counts. A near node that answers quickly
// gets no pings.
type distance struct {
	roundTrip atomic.Int64 // in nanoseconds; 0 if the node is near
	watching  atomic.Bool  // Node.watch is running
	used      atomic.Bool  // there was a batch since Node.watch last looked
}

// RoundTrip returns the network's round trip time to a node that is far away, or else 0.
func (n *Node) RoundTrip() time.Duration { return time.Duration(n.distance.roundTrip.Load()) }

func (n *Node) setRoundTrip(d time.Duration) {
	if d < batcher.Far {
		d = 0
	}
	n.distance.roundTrip.Store(int64(d))
}

// RecordBatch records how long the node took to answer a batch. If the node turns out to be far away, conns
// connections to it are kept open, because opening one costs up to two more round trips.
func (n *Node) RecordBatch(took time.Duration, conns int) {
	n.pulse.recordAnswer()
	n.pulse.isKnown.Store(true)
	if took < n.RoundTrip() {
		n.setRoundTrip(took)
	}
	if took < batcher.Far {
		return
	}
	n.distance.used.Store(true)
	if !n.transport.ownsHTTP() { // the application decides how many connections to keep
		conns = 1
	}
	if !n.distance.watching.Swap(true) {
		n.transport.tasks.Go(func() {
			defer n.distance.watching.Store(false)
			n.watch(n.transport.tasks.Context(), took, conns)
		})
	}
}

// watch measures the round trip, which is at most atMost. Then it keeps conns connections open, for as long as the
// node is far away and in use.
func (n *Node) watch(ctx context.Context, atMost time.Duration, conns int) {
	for i := 0; i < pingsPerCheck && atMost >= batcher.Far; i++ {
		took, ok := n.ping(ctx, 1)
		if !ok {
			backoff.Sleep(ctx, recheckTime)
			return
		}
		atMost = min(atMost, took)
	}
	if n.setRoundTrip(atMost); n.RoundTrip() > 0 {
		n.ping(ctx, conns)
	}
	for lastUse := time.Now(); n.RoundTrip() > 0 && time.Since(lastUse) < warmTime; {
		if backoff.Sleep(ctx, warmInterval) != nil {
			return
		}
		if took, ok := n.ping(ctx, conns); ok {
			n.setRoundTrip(took)
		}
		if n.distance.used.Swap(false) {
			lastUse = time.Now()
		}
	}
	backoff.Sleep(ctx, recheckTime)
}

// ping sends count requests at once, so that each needs its own connection. It returns the time of the fastest.
func (n *Node) ping(ctx context.Context, count int) (fastest time.Duration, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, AttemptTimeout)
	defer cancel()
	var pings sync.WaitGroup
	var first sync.Once
	start := time.Now()
	for range count {
		pings.Go(func() {
			if _, err := n.Do(ctx, &Request{Method: http.MethodGet, Path: "/v1/version"}); err == nil {
				first.Do(func() { fastest, ok = time.Since(start), true })
			}
		})
	}
	pings.Wait()
	return fastest, ok
}
