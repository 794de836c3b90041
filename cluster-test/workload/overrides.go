package workload

import (
	"context"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
)

// This file sends overrides and bans. Package check reads them from the catalog's log, not from the history.

// OverrideEdit is a write or a removal that a cluster has confirmed. With neither, the whole policy was deleted.
type OverrideEdit struct {
	Policy  string
	Put     *api.Override
	Removed *api.OverrideID
}

func (w *Workload) noteEdit(e OverrideEdit) {
	if w.OnOverrideEdit != nil {
		w.OnOverrideEdit(e)
	}
}

// putOverride writes o. For [Workload.OnOverrideEdit], a change with a period must state its algorithm and its burst.
func (c *Caller) putOverride(policy string, o api.Override) {
	if _, err := c.cl.PutOverride(context.Background(), policy, o, client.Force()); err == nil {
		c.w.noteEdit(OverrideEdit{Policy: policy, Put: &o})
	}
}

// removals has what a removal can name. Those that usually find something are more frequent.
var removals = []api.OverrideID{
	{}, {}, {Kind: api.KindPlan}, {Kind: api.KindPlan},
	{Kind: api.KindTrial}, {Kind: api.KindContract}, {Kind: api.KindBoost},
	{Action: api.ActionAllow}, {Action: api.ActionDeny},
}

// removeOverride removes a random layer of a key or a pattern, which may not have that layer.
func (c *Caller) removeOverride(policy, key string) {
	id := pick(c.rng, removals)
	id.Key = key
	c.remove(policy, id)
}

func (c *Caller) remove(policy string, id api.OverrideID) {
	var opts []client.PolicyOption
	if id.Kind != "" {
		opts = append(opts, client.Kind(id.Kind))
	}
	if id.Action != "" {
		opts = append(opts, client.Action(id.Action))
	}
	if c.cl.DeleteOverride(context.Background(), policy, id.Key, opts...) == nil {
		c.w.noteEdit(OverrideEdit{Policy: policy, Removed: &id})
	}
}

// banOrLift bans one of some keys, or lifts all of their bans, so that most takes are still served.
func (c *Caller) banOrLift(policy string, keys ...string) {
	if len(c.banned[policy]) == 0 || c.rng.IntN(4) == 0 {
		ban := api.Override{Key: pick(c.rng, keys), Action: api.ActionBan, TTL: c.drawTTL()}
		c.banned[policy] = append(c.banned[policy], ban.ID())
		c.putOverride(policy, ban)
		return
	}
	for _, id := range c.banned[policy] {
		c.remove(policy, id)
	}
	delete(c.banned, policy)
}

// drawTTL returns the ttl of an override, or as often 0.
func (c *Caller) drawTTL() api.Duration {
	switch {
	case c.rng.IntN(2) == 0:
		return 0
	case c.w.OnOverrideEdit != nil:
		return api.Duration(year)
	}
	return millis(c.rng, 1000, 6000)
}

// ClearPattern removes all overrides of the pattern "*" from a policy, and its ban.
func (c *Caller) ClearPattern(policy string) {
	c.remove(policy, api.OverrideID{Key: "*", Kind: api.KindPlan})
	c.remove(policy, api.OverrideID{Key: "*", Action: api.ActionBan})
}
