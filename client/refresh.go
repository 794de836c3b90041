package client

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/rlstore/rlstore/internal/pipeline/batcher"
	"github.com/rlstore/rlstore/internal/util/backoff"
	"github.com/rlstore/rlstore/internal/wire"
)

// The client learns of an edited policy with its next take. This file asks sooner, if old knowledge could let takes pass
// in an outage.

// refreshPolicies sends a peek for each policy. The client learns from each answer.
func (c *Client) refreshPolicies(ctx context.Context, names []string) {
	call := c.newCall(len(names))
	defer c.freeCall(call)
	for i, name := range names {
		// Any key will do but the policy's name, which a node would report as a failed take if the policy is deleted.
		call.Items[i] = newItem(name, wire.Op{Kind: wire.Peek, Key: name + "?"}, nil)
	}
	call.operation, call.onlyCluster = untraced, true
	_, _ = c.decideEach(ctx, call)
}

// forgetDeletedPolicies makes the client forget the policies that the cluster has called unknown, so that their outage
// fallbacks no longer apply.
func (call *clusterCall) forgetDeletedPolicies(ctx context.Context, items []batcher.Item) {
	c := call.client
	var suspects []string
	for i := range items {
		item := &items[i]
		switch err := call.results[item.Index].Err; {
		case err == nil || !errors.Is(err, ErrUnknownPolicy):
		case call.Atomic || item.Failure != nil: // the error may be about another item
		case item.Len() == 1:
			c.dir.Policies.Learn([]wire.LimitSet{{Policy: item.Policy}})
			c.openPolicies.Delete(item.Policy)
		default:
			suspects = c.addSuspects(suspects, item)
		}
	}
	if len(suspects) > 0 {
		ctx, cancel := context.WithTimeout(ctx, c.timeout)
		defer cancel()
		c.refreshPolicies(ctx, suspects)
	}
}

// addSuspects adds the policies of an item to names, because its error doesn't say which of them is unknown. It adds
// none if the client doesn't know one either. That explains the error, so a caller who repeats it causes no more peeks.
func (c *Client) addSuspects(names []string, item *batcher.Item) []string {
	before := len(names)
	for i := range item.Len() {
		switch name := item.BudgetAt(i).Policy; {
		case name == "" || slices.Contains(names, name):
		case c.dir.Policies.Get(name) == nil:
			return names[:before]
		default:
			names = append(names, name)
		}
	}
	return names
}

// refreshEvery bounds how long the client believes that a policy is unenforced, or a key exempt, once that has ended.
const refreshEvery = 5 * time.Second

// watchUnenforced refreshes the policies that are off, in shadow mode or have exempt keys, until there are none.
// Their takes pass in an outage, even with on_unavailable: closed. It doesn't block.
func (c *Client) watchUnenforced() {
	if c.watching.Load() || c.watching.Swap(true) {
		return
	}
	c.tasks.Go(func() {
		ctx := c.tasks.Context()
		for backoff.Sleep(ctx, refreshEvery) == nil {
			c.watching.Store(false) // first, so that a policy that is switched off now gets a new watcher
			names := c.unenforcedPolicies()
			if len(names) == 0 || c.watching.Swap(true) {
				return
			}
			c.refreshPolicies(ctx, names)
		}
	})
}

// unenforcedPolicies leaves out a policy that has changed since its keys were exempt; see [mayHaveLostExemption].
func (c *Client) unenforcedPolicies() []string {
	names := c.dir.Policies.Unenforced()
	for name, revision := range c.actions.exemptions() {
		if set := c.dir.Policies.Get(name); set != nil && set.Revision <= revision && !slices.Contains(names, name) {
			names = append(names, name)
		}
	}
	return names
}
