package directory

import (
	"context"
	"sync"
	"time"

	"github.com/rlstore/rlstore/client/internal/transport"
	"github.com/rlstore/rlstore/internal/wire"
)

// While a breaker is open, no takes reach the nodes. So the client must ask them for the failure rules of
// policies that it doesn't know yet.

// refetchInterval is the shortest time between two requests for the same policy.
const refetchInterval = transport.AttemptTimeout

// policyFetch tracks the requests for one policy during an outage.
type policyFetch struct {
	firstDone chan struct{} // closed when the first request ends
	lastStart time.Time
}

// FetchPolicy asks the nodes for a policy. Only the first takes of each outage wait for the answer.
func (d *Directory) FetchPolicy(ctx context.Context, policy, key string) {
	stored, asked := d.fetches.LoadOrStore(policy, policyFetch{make(chan struct{}), time.Now()})
	f := stored.(policyFetch)
	if !asked {
		d.cfg.Tasks.Go(func() {
			defer close(f.firstDone)
			d.askForPolicy(policy, key)
		})
	}
	due := time.Since(f.lastStart) > refetchInterval
	if due && d.fetches.CompareAndSwap(policy, f, policyFetch{f.firstDone, time.Now()}) {
		d.cfg.Tasks.Go(func() { d.askForPolicy(policy, key) })
	}
	select {
	case <-f.firstDone:
	case <-ctx.Done():
	}
}

// askForPolicy sends a peek to all nodes. A node that can't decide it sends the policy with its error.
func (d *Directory) askForPolicy(policy, key string) {
	ctx, cancel := context.WithTimeout(d.cfg.Tasks.Context(), d.cfg.Timeout)
	defer cancel()
	var peek wire.Batch
	peek.Add(wire.Op{Kind: wire.Peek, Policy: peek.Ref(policy), Key: key})
	request := transport.Batch{Body: wire.AppendBatch(nil, &peek), Begin: func() bool { return true }}
	var asking sync.WaitGroup
	for _, n := range d.Nodes() {
		asking.Go(func() {
			r := n.Send(ctx, request)
			defer r.Free()
			if d.Policies.Learn(r.Policies()) {
				cancel() // one answer is enough
			}
		})
	}
	asking.Wait()
}
