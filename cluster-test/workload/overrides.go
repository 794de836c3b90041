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

func (c *Caller) putOverride(policy string, o api.Override) {
	stored, err := c.cl.PutOverride(context.Background(), policy, o, client.Force())
	if o.Limits = stored.Limits; err == nil { // with their defaults
		c.w.noteEdit(OverrideEdit{Policy: policy, Put: &o})
	}
}

// removeOverride reports whether it has certainly removed one.
func (c *Caller) removeOverride(policy, key string) bool {
	err := c.cl.DeleteOverride(context.Background(), policy, key)
	if err == nil {
		c.w.noteEdit(OverrideEdit{Policy: policy, Removed: &api.OverrideID{Key: key}})
	}
	return err == nil
}

func (c *Caller) lift(policy string, ban api.OverrideID) {
	if c.cl.LiftPatternBan(context.Background(), policy, ban.Key) == nil {
		c.w.noteEdit(OverrideEdit{Policy: policy, Removed: &ban})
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
		c.lift(policy, id)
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
	for c.removeOverride(policy, "*") {
	}
	c.lift(policy, api.OverrideID{Key: "*", Action: api.ActionBan})
}
