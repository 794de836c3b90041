package transport

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rlstore/rlstore/internal/pipeline/batcher"
	"github.com/rlstore/rlstore/internal/util/backoff"
)

// ColdTrips is how many round trips a request takes on a new connection: for TCP, for TLS, and for itself.
const ColdTrips = 3

const (
	// pingsPerCheck is how many pings may be needed to tell a far node from a busy one.
	pingsPerCheck = 4
	// recheckTime is the shortest time between two checks of a node that is near, but answers batches slowly.
	recheckTime = 5 * time.Second
	// warmInterval is how often the connections to a far node are used. Many gateways close them after a minute.
	warmInterval = 45 * time.Second
	// warmAtOnce is how many of them are opened at a time.
	warmAtOnce = 3
	// warmTime is how long they stay open after the last batch.
	warmTime = time.Hour
)

// distance is what the client knows about the network delay to a node.
//
// A slow batch doesn't show that a node is far away, because the cluster may be busy or have a slow disk. So it only
// starts pings, which a node answers without its log. The fastest answer counts. A near node that answers quickly
// gets no pings.
//
// A node without a free CPU answers pings late, too. But its delays vary, while the network's hardly do. So a
// node is far only if two pings in a row take about the shortest time seen.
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

// RecordBatch records how long the node took to answer a batch. If the node turns out to be far away, and has no
// stream, conns connections to it are kept open, because opening one costs up to two more round trips.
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
	defer backoff.Sleep(ctx, recheckTime)
	trip, ok := n.measure(ctx, atMost)
	if !ok {
		return
	}
	n.setRoundTrip(trip)
	warm := n.warmUp(ctx, 1, conns)
	for lastUse := time.Now(); n.RoundTrip() > 0 && time.Since(lastUse) < warmTime; {
		if backoff.Sleep(ctx, warmInterval) != nil {
			return
		}
		if took, ok := n.pingAtOnce(ctx, min(warm, n.neededConns(conns))); ok {
			if isAbout(took, n.RoundTrip()) {
				warm = n.warmUp(ctx, warm, conns)
			}
			n.setRoundTrip(took)
		}
		if n.distance.used.Swap(false) {
			lastUse = time.Now()
		}
	}
}

// measure returns the round trip, which is at most atMost. It fails if the node doesn't answer, or seems to be busy.
func (n *Node) measure(ctx context.Context, atMost time.Duration) (trip time.Duration, ok bool) {
	var previous time.Duration
	for range pingsPerCheck {
		took, ok := n.pingAtOnce(ctx, 1)
		if !ok {
			break
		}
		atMost = min(atMost, took)
		isSteady := isAbout(previous, atMost) && isAbout(took, atMost)
		if atMost < batcher.Far || isSteady {
			return atMost, true
		}
		previous = took
	}
	return 0, false
}

// isAbout reports whether a ping has taken about as long as the round trip.
func isAbout(took, trip time.Duration) bool { return (took - trip).Abs() <= trip/8+2*time.Millisecond }

// neededConns returns how many of conns connections a far node needs.
func (n *Node) neededConns(conns int) int {
	if !n.transport.ownsHTTP() || n.HasStream() { // an application decides how many connections to keep
		return 1
	}
	return conns
}

// warmUp opens more than warm connections to a far node, a few at a time, and returns how many there are. It stops if
// the pings show that the node is busy after all.
func (n *Node) warmUp(ctx context.Context, warm, conns int) int {
	for n.RoundTrip() > 0 && warm < n.neededConns(conns) {
		warm = min(warm+warmAtOnce, conns)
		if took, ok := n.pingAtOnce(ctx, warm); !ok || !isAbout(took, n.RoundTrip()) {
			break
		}
		n.connections().pool.growTo(warm)
	}
	return warm
}

// pingAtOnce sends count pings at once, so that each needs its own connection. It returns the time of the fastest.
func (n *Node) pingAtOnce(ctx context.Context, count int) (fastest time.Duration, ok bool) {
	ctx, cancel := context.WithTimeout(ctx, AttemptTimeout)
	defer cancel()
	var pings sync.WaitGroup
	var first sync.Once
	start := time.Now()
	for range count {
		pings.Go(func() {
			if n.ping(ctx, count > 1) == nil {
				first.Do(func() { fastest, ok = time.Since(start), true })
			}
		})
	}
	pings.Wait()
	return fastest, ok
}
