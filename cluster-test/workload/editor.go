package workload

import (
	"cmp"
	"context"
	"fmt"
	"math/rand/v2"
	"net/url"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/client"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/internal/util/poll"
)

// CreatePolicies stores the first revision of each policy.
func (c *Caller) CreatePolicies() (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for _, p := range c.w.Policies.all() {
		if poll.Until(ctx, 50*time.Millisecond, func() bool { err = c.put(p); return err == nil }) != nil {
			return fmt.Errorf("create policy %s: %w", p.Name, err)
		}
	}
	return nil
}

// RunEditor changes policies while they are in use, until ctx ends. pace is its average pause.
func (c *Caller) RunEditor(ctx context.Context, pace time.Duration) {
	latest := c.w.Policies.edited()
	for pause(ctx, pace/2+upTo(c.rng, pace)) {
		if c.rng.IntN(2) == 0 {
			c.EditCustomers()
		}
		edits := 1
		if c.rng.IntN(8) == 0 {
			edits = 12
		}
		for ; edits > 0 && ctx.Err() == nil; edits-- {
			c.edit(&latest[c.rng.IntN(len(latest))])
		}
	}
}

// edit makes one random change to a policy, and updates e.
func (c *Caller) edit(e *editedPolicy) {
	switch n := c.rng.IntN(15); {
	case n == 0 && e.deletable:
		c.delete(e.Name)
	case n < 8 && isBilled(e.Name):
		c.overrideBilled(&e.Policy)
	case n < 6:
		c.override(&e.Policy)
	default:
		if p := changed(c.rng, e.Policy, e.changes); c.put(p) == nil {
			e.Policy = p
		}
	}
}

// override adds or deletes an override or a ban.
func (c *Caller) override(p *api.Policy) {
	keys := []string{"*", "{t*", "{t1}*", "{t2}-0", "{t3}-1"}
	key := pick(c.rng, keys)
	switch c.rng.IntN(4) {
	case 0:
		c.banOrLift(p.Name, keys...)
		return
	case 1:
		c.removeOverride(p.Name, key)
		return
	}
	o := api.Override{Key: key, Limits: []api.Limit{drawLimitChange(c.rng, pick(c.rng, p.Limits))}}
	if p.Name == "jobs" && c.rng.IntN(2) == 0 {
		o.Limits = []api.Limit{drawPermits(c.rng)}
	}
	if c.rng.IntN(4) == 0 {
		o.Limits, o.Action = nil, pick(c.rng, []string{api.ActionAllow, api.ActionDeny})
	}
	o.TTL = c.drawTTL()
	c.putOverride(p.Name, o)
}

// drawLimitChange returns a limit of a contract or a boost, which changes l in part or whole, or adds a limit.
func drawLimitChange(rng *rand.Rand, l api.Limit) api.Limit {
	drawn := drawLimit(rng, l.Name)
	if rng.IntN(3) == 0 { // keys then have used far more than their policy allows when it ends
		drawn.Rate *= 100
		drawn.Burst *= 100
	}
	drawn.Algorithm = cmp.Or(drawn.Algorithm, api.AlgorithmTokenBucket)
	switch n := rng.IntN(8); {
	case n < 2 && l.Max == 0:
		return api.Limit{Name: l.Name, Rate: drawn.Rate}
	case n == 2 && l.Burst != 0:
		return api.Limit{Name: l.Name, Burst: drawn.Rate}
	case n == 3 && l.Max == 0:
		return api.Limit{Name: l.Name, Rate: drawn.Rate, Per: l.Per}
	case n == 4:
		drawn.Name = pick(rng, []string{"only", "added"}) // anonymous limits have the first name
	}
	return drawn
}

// put writes a policy with the Go client or through a random node. It forces the edit, because the checkers
// must cover harmful ones too.
func (c *Caller) put(p api.Policy) error {
	return c.w.Journal.edit(check.Edit{Name: p.Name}, func() (_ *api.Policy, err error) {
		var stored api.Policy
		if c.rng.IntN(2) == 0 {
			stored, err = c.cl.PutPolicy(context.Background(), p, client.Force())
		} else {
			path := "/v1/policies/" + url.PathEscape(p.Name) + "?force=true"
			err = c.anyNode(6*time.Second).Call(context.Background(), "PUT", path, p, &stored)
		}
		return &stored, err
	})
}

func (c *Caller) delete(name string) {
	err := c.w.Journal.edit(check.Edit{Name: name, Deletion: true}, func() (*api.Policy, error) {
		return nil, c.cl.DeletePolicy(context.Background(), name, client.Force())
	})
	if err == nil {
		c.w.noteEdit(OverrideEdit{Policy: name})
	}
}
