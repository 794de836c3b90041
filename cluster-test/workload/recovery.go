package workload

import (
	"context"
	"fmt"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/cluster-test/oracle"
	"github.com/rlstore/rlstore/internal/wire"
)

// CheckRecovery checks that the caller's Go client works like a new one: each shard allows and denies its takes, and no
// fallback decides for the keys that it may have in memory. Call it once, a few seconds after the last fault.
func (c *Caller) CheckRecovery(slots api.SlotMap) {
	for shard, key := range c.newKeysByShard(slots) {
		for _, wantAllowed := range []bool{true, false} {
			answer := c.takeAfterRecovery(budget, key, budgetTokens)
			if answer != nil && answer.Allowed != wantAllowed {
				c.w.Errorf("caller %d, shard %d: got %+v, want allowed=%v", c.id, shard, answer, wantAllowed)
			}
		}
	}
	for _, p := range c.w.Policies.offLog {
		for tag := range offLogTags {
			c.takeAfterRecovery(p.Name, taggedKey(tag, 0), 1)
		}
	}
}

// newKeysByShard returns an unused key for each shard.
func (c *Caller) newKeysByShard(slots api.SlotMap) map[uint32]string {
	keys := map[uint32]string{}
	for _, r := range slots.Ranges {
		for n := 0; keys[r.Shard] == ""; n++ {
			key := fmt.Sprintf("recovered-%d-%d", c.id, n)
			if slot := api.Slot(key); r.From <= slot && slot <= r.To {
				keys[r.Shard] = key
			}
		}
	}
	return keys
}

// takeAfterRecovery sends a take once. If it meets an outage, that is a violation, and the result is nil.
func (c *Caller) takeAfterRecovery(policy, key string, cost int64) (answer *oracle.Answer) {
	ctx, cancel := context.WithTimeout(context.Background(), requestTimeout)
	defer cancel()
	op := &check.Op{Kind: wire.Take, Policy: policy, Key: key, Cost: cost}
	var err error
	c.record(op, func() (*oracle.Answer, error) {
		answer, err = c.cl.Send(ctx, op)
		op.Left = ctx.Err() != nil
		return answer, err
	})
	byFallback := answer.Source == api.SourceOpen || answer.Source == api.SourceLocal
	if err != nil || op.Left || byFallback {
		c.w.Errorf("the client of caller %d has not recovered at %s: a take of %s %s has source %q and error %v",
			c.id, time.Now().Format("15:04:05.000"), policy, key, answer.Source, err)
		return nil
	}
	return answer
}
