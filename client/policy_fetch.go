package client

import (
	"context"
	"sync"
	"time"

	"github.com/rlstore/rlstore/internal/wire"
)

// While a breaker is open, no takes reach the nodes. So the client must ask them for the failure rules of
// policies that it doesn't know yet.

// refetchInterval is the shortest time between two requests for the same policy.
const refetchInterval = attemptTimeout

// policyFetch tracks the requests for one policy during an outage.
type policyFetch struct {
	firstDone chan struct{} // closed when the first request ends
	lastStart time.Time
}

// fetchPolicy asks the nodes for a policy. Only the first takes of each outage wait for the answer.
func (c *Client) fetchPolicy(ctx context.Context, policy, key string) {
	stored, asked := c.policyFetches.LoadOrStore(policy, policyFetch{make(chan struct{}), time.Now()})
	f := stored.(policyFetch)
	if !asked {
		c.dir.spawn(func() {
			defer close(f.firstDone)
			c.askForPolicy(policy, key)
		})
	}
	due := time.Since(f.lastStart) > refetchInterval
	if due && c.policyFetches.CompareAndSwap(policy, f, policyFetch{f.firstDone, time.Now()}) {
		c.dir.spawn(func() { c.askForPolicy(policy, key) })
	}
	ctx, cancel := c.withTimeout(ctx)
	defer cancel()
	select {
	case <-f.firstDone:
	case <-ctx.Done():
	}
}

// askForPolicy sends a peek to all nodes. A node that can't decide it sends the policy with its error.
func (c *Client) askForPolicy(policy, key string) {
	ctx, cancel := context.WithTimeout(c.ctx, c.timeout)
	defer cancel()
	it := item{policy: policy, Op: wire.Op{Kind: wire.Peek, Key: key}}
	b := &batch{sender: c.dir.routes.Load().sender(&it), items: []item{it}}
	body := b.encode()
	var asking sync.WaitGroup
	for _, e := range c.dir.all() {
		asking.Go(func() {
			r := (&attempt{batch: b, body: body}).send(ctx, c, target{node: e})
			defer r.free()
			if r.problem != nil && c.policies.learn(wire.SetsOf(r.problem)) || r.reply != nil && c.policies.learn(r.reply.Sets) {
				cancel() // one answer is enough
			}
		})
	}
	asking.Wait()
}
