package limiter

import (
	"testing"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/fsm"
	"github.com/rlstore/rlstore/fsm/header"
	"github.com/rlstore/rlstore/internal/policy"
	"github.com/rlstore/rlstore/internal/wire"
)

func TestAnAtomicRetryGetsItsAnswerAfterASplitAndADeletion(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		batch := func(id string) *wire.Batch {
			return atomically(batchOf(take("api", k1).id(id+"1"), take("api", k2).id(id+"2")))
		}
		parent := &machine{Machine: fsm.New(1, fsm.Options{}), format: header.Newest}
		parent.entry(fsm.EncodeSlots(timestamp, 1, api.EvenSlotMap(1).Ranges))
		var w fsm.EntryWriter
		c.n1.run(take("api", k3))
		first := batch("r")
		first.CallerID = c.last.Batch().CallerID // request ids belong to a caller
		w.Add(first, []*policy.Set{c.sets["api"]})
		parent.entry(w.Seal(timestamp))
		parent.entry(fsm.EncodeFork(timestamp, fsm.Fork{Version: 2, Child: 2, From: api.EvenSlotMap(3).Ranges[1].From, To: api.Slots - 1}))
		c.machines[1] = parent
		c.splits.Add(1)
		delete(c.sets, "api")

		c.n1.ask(batch("r")).want("allowed 99 again, allowed 99 again")
		c.n1.ask(batch("new")).want("failed: unknown-policy")
	})
}

func TestASplitDoesNotChargeMemoryAgain(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.n1.warm("soft", k1)
		c.injectFaults(2, refusedNoLeader)
		waiting := c.n1.start(time.Second, take("soft", k1), take("api", k2))
		c.splits.Add(1)
		waiting().want("allowed 89 by soft, allowed 99")
	})
}

func TestAnOutcomeStaysUnknownAfterASplit(t *testing.T) {
	inBubble(t, func(t *testing.T, c *fakeCluster) {
		c.injectFaults(1, unknownApplied, refusedOverloaded)
		waiting := c.n1.start(time.Second, take("api", k1).id("x"))
		c.splits.Add(1)
		waiting().want("failed: outcome-unknown")
	})
}
