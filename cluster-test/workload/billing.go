package workload

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/cluster-test/oracle"
	"github.com/rlstore/rlstore/internal/util/poll"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file has the requests for the policies that keep their usage. billing_edits.go changes those policies.

const (
	billed   = "billed" // is always strict; the names of the others begin with it
	keptName = "bill"   // of their limit with keep
)

// billedKeys are few, so that they are hot. Only the last one is reset or imported: with faults, nobody knows which of
// the takes from memory that erases.
var billedKeys = []string{"{t0}-0", "{t1}-0", "{t2}-0"}

func isBilled(policy string) bool { return strings.HasPrefix(policy, billed) }

// drawBilled returns the policies that keep their usage. Their windows are so short that many end during a fault, a
// reservation or a lease.
func drawBilled(rng *rand.Rand) []api.Policy {
	limits := func(rate int64) []api.Limit {
		return []api.Limit{keptLimit(rate, api.Duration(2*time.Second)), bucket("burst", rate, time.Second, rate/2)}
	}
	strict := api.Policy{Name: billed, Limits: limits(12)}
	if rng.IntN(3) == 0 {
		strict.Pool = []api.Limit{bucket("pool", 10, time.Second, 10)}
	}
	return []api.Policy{
		strict,
		{Name: billed + "-leased", Mode: "leased", LeaseTTL: millis(rng, 300, 2000), Limits: limits(80)},
		{Name: billed + "-soft", Mode: "soft", SyncInterval: millis(rng, 50, 500), Limits: limits(80)},
	}
}

func keptLimit(rate int64, per api.Duration) api.Limit {
	return api.Limit{Name: keptName, Algorithm: "fixed_window", Rate: rate, Per: per, Keep: api.MaxKeep}
}

// Billed returns the first revisions of the policies that keep their usage.
func (ps Policies) Billed() []api.Policy { return ps.billed }

// Bill sends a few operations to a key of such a policy.
func (c *Caller) Bill() {
	op := &check.Op{Policy: pick(c.rng, c.w.Policies.billed).Name, Key: pick(c.rng, billedKeys), Cost: 1 + c.rng.Int64N(5)}
	if op.Policy == billed && c.rng.IntN(3) == 0 {
		op.RequestID = c.newRequestID()
	}
	switch k := c.rng.IntN(40); {
	case k < 16:
		c.sell(op)
	case k < 19:
		op.Kind, op.Overdraw, op.Cost = wire.Take, true, 1+c.rng.Int64N(100)
		c.sendBilled(op)
	case k < 20:
		c.sellTogether(op)
	case k < 25:
		c.undo()
	case k < 27:
		op.Kind = wire.Refund
		c.sendBilled(op)
	case k < 32:
		op.Kind, op.TTLMS, op.CancelOnExpiry = wire.Reserve, 1+c.rng.Int64N(10_000), c.rng.IntN(3) == 0
		c.sendBilled(op)
	case k < 37:
		if n := len(c.reservations); n > 0 {
			c.act(c.reservations[n-1])
			c.reservations = c.reservations[:n-1]
		}
	default:
		c.support(op.Policy, op.Key)
	}
}

// sell sends a take. If its policy can be served from memory, it sends several, because only hot keys get there.
func (c *Caller) sell(take *check.Op) {
	take.Kind = wire.Take
	if take.Policy != billed {
		for range 1 + c.rng.IntN(12) {
			c.sendBilled(new(*take))
		}
		return
	}
	if take.MaxWaitMS = c.maxWaitMS(); c.rng.IntN(4) == 0 {
		take.Costs = map[string]int64{pick(c.rng, []string{keptName, "burst"}): c.rng.Int64N(8)}
	}
	c.sendBilled(take)
}

// sellTogether sends an atomic batch, in which a key may occur twice.
func (c *Caller) sellTogether(take *check.Op) {
	take.Kind, take.RequestID, take.Atomic = wire.Take, "", c.w.Journal.unique()
	takes := []*check.Op{take, new(*take)}
	if c.rng.IntN(2) == 0 {
		takes[1].Key = strings.TrimSuffix(take.Key, "0") + "1"
	}
	c.viaBatch(takes)
	c.remember(takes[0])
}

// undo refunds a take with its receipt, or a part of it. The take may be old, and may have been denied.
func (c *Caller) undo() {
	if len(c.receipts) == 0 {
		return
	}
	i := pick(c.rng, []int{len(c.receipts) - 1, c.rng.IntN(len(c.receipts))})
	take := c.receipts[i]
	if !c.refundsAgain(take) {
		c.receipts = slices.Delete(c.receipts, i, i+1)
	}
	op := &check.Op{
		Kind: wire.Refund, Policy: take.Policy, Key: take.Key, Cost: take.Cost, Costs: take.Costs,
		Receipt: take.Answer.Receipt,
	}
	if c.rng.IntN(4) == 0 {
		op.Cost = 1 + c.rng.Int64N(2*take.Cost)
	}
	c.sendBilled(op)
}

// refundsAgain decides whether to keep a receipt after its refund. Only those that the cluster has issued
// refund at most once.
func (c *Caller) refundsAgain(take *check.Op) bool {
	fromMemory := take.Answer.Source == api.SourceLease || take.Answer.Source == api.SourceSoft
	return !fromMemory && c.rng.IntN(2) == 0
}

// support does what a support team does to a key.
func (c *Caller) support(policy, key string) {
	op := &check.Op{Policy: policy, Key: billedKeys[len(billedKeys)-1]}
	switch c.rng.IntN(5) {
	case 0:
		op.Kind, op.Key = wire.Unblock, key
	case 1:
		op.Kind, op.Key, op.KeepUsage = wire.Reset, key, true
	case 2:
		op.Kind = wire.Reset
	default:
		limit := pick(c.rng, []string{keptName, keptName, added})
		op.Kind, op.Costs = wire.SetUsed, map[string]int64{limit: c.rng.Int64N(30)}
	}
	c.sendBilled(op)
}

// sendBilled sends op with the Go client or as JSON, and remembers its receipt or reservation.
func (c *Caller) sendBilled(op *check.Op) {
	switch {
	case op.RequestID != "":
		c.viaJSON(op, 1+c.rng.IntN(4))
	case op.Kind == wire.SetUsed || c.rng.IntN(2) == 0:
		node := c.anyNode(requestTimeout)
		op.Node = node.Addr
		c.record(op, func() (*oracle.Answer, error) { return node.Send(op) })
	default:
		c.viaClient(op)
	}
	c.remember(op)
}

func (c *Caller) remember(op *check.Op) {
	switch a := op.Answer; {
	case a == nil:
	case a.Hold != nil:
		c.reservations = append(c.reservations, held{op.Kind, op.Policy, op.Key, a.Hold, op.Cost})
	case a.Receipt != "":
		c.receipts = append(c.receipts[max(0, len(c.receipts)-30):], op)
	}
}

// ListUsageOf records the usage of a policy, as seen by a node.
func (c *Caller) ListUsageOf(addr, policy string) error {
	parts := check.Parts{Postings: true}
	return c.w.Journal.list(policy, parts, func() ([]api.Usage, error) { return c.usageOf(addr, policy) })
}

func (c *Caller) usageOf(addr, policy string) ([]api.Usage, error) {
	var list api.UsageList
	path := fmt.Sprintf("/v1/usage?policy=%s&window=all&limit=%d", policy, api.MaxUsageRows)
	err := c.node(addr, requestTimeout).Call(context.Background(), "GET", path, nil, &list)
	return list.Usage, err
}

// ReportTime is how long processes may need after a fault to repeat the reports that have failed.
const ReportTime = 2 * time.Second

// ListUsage records the usage as seen by each of these nodes. No listing may fail, and all must be complete. So after
// the last fault and the last caller, wait for ReportTime and close the callers' Go clients.
func (c *Caller) ListUsage(nodes []string) {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	c.w.Journal.History().Reported = c.w.Journal.Now()
	for _, p := range c.w.Policies.billed {
		for _, addr := range nodes {
			var err error
			listed := func() bool {
				if err = c.ListUsageOf(addr, p.Name); err != nil && api.AsProblem(err).Code == api.UnknownPolicy {
					_ = c.put(p) // a deleted policy's usage comes back with it
				}
				return err == nil
			}
			if poll.Until(ctx, 50*time.Millisecond, listed) != nil {
				c.w.Errorf("there are no faults, but listing the usage fails: %v", err)
				return
			}
		}
	}
	var err error
	listed := func() bool {
		addr := pick(c.rng, nodes)
		err = c.ListStatements(addr)
		for _, p := range c.w.Policies.customers {
			if p.Limits[0].Keep > 0 {
				err = errors.Join(err, c.ListUsageOf(addr, p.Name))
			}
		}
		return err == nil
	}
	if poll.Until(ctx, 50*time.Millisecond, listed) != nil {
		c.w.Errorf("there are no faults, but listing the customers fails: %v", err)
	}
}
