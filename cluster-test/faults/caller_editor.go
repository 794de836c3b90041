package main

import (
	"context"
	"fmt"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/cluster-test/send"
)

// editPolicies changes or deletes policies. Only one caller of a run does this.
func (c *caller) editPolicies() {
	if c.rng.IntN(25) > 0 {
		return // about once a second
	}
	edits := 1
	if c.rng.IntN(8) == 0 {
		edits = 12
	}
	for range edits {
		p := c.plan.Policies[len(c.plan.Policies)-1-c.rng.IntN(c.plan.Edited)]
		switch c.rng.IntN(10) {
		case 0:
			remove(c.journal, c.client, p.Name)
		case 8, 9:
			c.override(p)
		case 1, 2: // restore it
			put(c.journal, c.client, p)
		default:
			put(c.journal, c.client, c.variant(p))
		}
	}
}

// override adds or deletes an override. The checker reads it from the catalog's log, not from the journal.
func (c *caller) override(p api.Policy) {
	o := api.Override{Key: []string{"*", "shared-*", "shared-1", "own-*"}[c.rng.IntN(4)], Limits: c.variant(p).Limits}
	if c.rng.IntN(3) == 0 {
		_ = c.client.DeleteOverride(context.Background(), p.Name, o.Key)
		return
	}
	if c.rng.IntN(2) == 0 {
		o.TTL = api.Duration(time.Second + upTo(c.rng, 8*time.Second))
	}
	_, _ = c.client.PutOverride(context.Background(), p.Name, o)
}

// variant returns p with other limits.
func (c *caller) variant(p api.Policy) api.Policy {
	v := api.Policy{Name: p.Name}
	for i, l := range p.Limits {
		if i > 0 && c.rng.IntN(3) == 0 {
			continue
		}
		l.Rate = max(1, l.Rate*(1+c.rng.Int64N(4))/2)
		l.Burst = max(8, l.Burst*(1+c.rng.Int64N(4))/2)
		v.Limits = append(v.Limits, l)
	}
	if c.rng.IntN(3) == 0 {
		v.Limits = append(v.Limits, api.Limit{
			Name: fmt.Sprintf("extra%d", c.rng.IntN(3)), Rate: 1 + c.rng.Int64N(50),
			Per: api.Duration(time.Second), Burst: 8 + c.rng.Int64N(50),
		})
	}
	return v
}

// put writes a policy and records that.
func put(j *journal, cl *send.Client, p api.Policy) error {
	e := &check.Edit{Name: p.Name}
	returned := j.edit(e)
	stored, err := cl.PutPolicy(context.Background(), p)
	e.Outcome = send.Outcome(err)
	if e.Outcome == check.Done {
		e.Policy = &stored
	}
	returned()
	return err
}

// remove deletes a policy and records that.
func remove(j *journal, cl *send.Client, name string) {
	e := &check.Edit{Name: name, Deletion: true}
	returned := j.edit(e)
	e.Outcome = send.Outcome(cl.DeletePolicy(context.Background(), name))
	returned()
}
