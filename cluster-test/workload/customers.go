package workload

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/internal/wire"
)

// This file has the requests of an API's customers: with credits, priority, several budgets, permits and batches.

// Shop sends a request of a customer, or changes their credits.
func (c *Caller) Shop() {
	op := c.newPurchase(c.anyTag())
	switch k := c.rng.IntN(43); {
	case k >= 40:
		c.buyTogether()
	case k < 16 && op.Policy == worker:
		op.TTLMS = 1 + c.rng.Int64N(4000)
		c.buy(op, wire.Acquire)
	case k < 12:
		if op.Also == nil {
			op.MaxWaitMS = c.maxWaitMS()
		}
		c.buy(op, wire.Take)
	case k < 16:
		op.Overdraw, op.Cost = true, 1+c.rng.Int64N(30)
		c.buy(op, wire.Take)
	case k < 22:
		op.TTLMS, op.CancelOnExpiry = 1+c.rng.Int64N(8000), c.rng.IntN(2) == 0
		c.buy(op, wire.Reserve)
	case k < 32 && len(c.purchases) > 0:
		c.revise()
	case k < 33:
		op.Cost, op.RequestID = 0, ""
		c.buy(op, wire.Peek)
	case k < 34:
		c.correctTeam()
	case k < 37 && len(c.grants) > 0:
		c.repeatOrVoid(pick(c.rng, c.grants))
	default:
		c.topUp(op)
	}
}

// anyTag returns the tag of an organization, which is also its key. They are few, so that they are hot.
func (c *Caller) anyTag() string { return fmt.Sprintf("{t%d}", c.rng.IntN(2)) }

// anyMember returns a key of the policy with a pool. It needs no tag.
func (c *Caller) anyMember() string { return fmt.Sprint("member-", c.rng.IntN(3)) }

// newPurchase returns a request without a kind. Its further budgets have only their policies and keys.
func (c *Caller) newPurchase(tag string) *check.Op {
	op := &check.Op{Policy: prepaid, Key: tag, Cost: 1 + c.rng.Int64N(8), Priority: c.rng.IntN(3) == 0}
	if c.rng.IntN(3) == 0 {
		op.RequestID = c.newRequestID()
	}
	switch k := c.rng.IntN(18); {
	case k < 6:
		op.Policy, op.Key = user, tag+pick(c.rng, userNames)
		op.Also = []*check.Op{{Policy: team, Key: tag}, {Policy: org, Key: tag}}[c.rng.IntN(2):]
	case k < 7:
		op.Policy = team
	case k < 10:
		op.Policy = tab
	case k < 13:
		op.Policy, op.Key = shared, c.anyMember()
	case k < 16:
		op.Policy = worker
	}
	if (op.Policy == tab || op.Policy == worker) && c.rng.IntN(4) == 0 {
		op.Also = []*check.Op{{Policy: team, Key: tag}}
	}
	return op
}

func (c *Caller) buy(op *check.Op, kind wire.Kind) {
	if op.Kind = kind; kind == wire.Take && op.Policy == user && c.rng.IntN(4) == 0 {
		op.Costs = map[string]int64{"burst": c.rng.Int64N(8)}
	}
	c.sendBudgets(op)
	c.notePurchase(op)
}

// buyTogether sends an atomic batch, in which a key may occur twice.
func (c *Caller) buyTogether() {
	var takes, budgets []*check.Op
	tag, number := c.anyTag(), c.w.Journal.unique()
	for n := 2 + c.rng.IntN(2); len(takes) < n; {
		op := c.newPurchase(tag)
		inOtherShard := takes != nil && (op.Policy == shared) != (takes[0].Policy == shared)
		if op.Policy == worker || inOtherShard {
			continue
		}
		op.Kind, op.RequestID, op.Atomic, op.Cost = wire.Take, "", number, 1+c.rng.Int64N(5)
		completeBudgets(op)
		takes, budgets = append(takes, op), append(budgets, op.Budgets()...)
	}
	ctx, cancel := c.requestContext()
	defer cancel()
	c.w.Journal.record(c.id, budgets, func() {
		if c.rng.IntN(2) == 0 {
			c.cl.SendBatch(ctx, takes)
		} else {
			c.anyNode(requestTimeout).SendBatch(takes)
		}
	})
	for _, op := range takes {
		c.notePurchase(op)
	}
}

// notePurchase keeps a request for [Caller.revise]. A customer without credits often gets some.
func (c *Caller) notePurchase(op *check.Op) {
	a := op.Answer
	if a == nil {
		return
	}
	if a.Allowed || op.Overdraw {
		c.purchases = append(c.purchases[max(0, len(c.purchases)-8):], op)
	}
	if !a.Allowed && a.Credits == 0 && c.rng.IntN(3) == 0 {
		c.topUp(op)
	}
}

// completeBudgets copies the fields of op to its further budgets, and divides its receipt among them.
func completeBudgets(op *check.Op) {
	further, receipts := op.Also, strings.Split(op.Receipt, ".")
	op.Also, op.Receipt = nil, receipts[0]
	for i, named := range further {
		b := *op
		b.Policy, b.Key, b.Also, b.Receipt = named.Policy, named.Key, nil, receipts[min(1+i, len(receipts)-1)]
		op.Also = append(op.Also, &b)
	}
}

// sendBudgets completes the further budgets of op, and sends it.
func (c *Caller) sendBudgets(op *check.Op) {
	completeBudgets(op)
	switch {
	case c.rng.IntN(2) == 0 && c.cl.CanSend(op):
		c.viaClient(op)
	case op.RequestID != "" || op.Grant != nil || op.Kind.ActsOnHold():
		c.viaJSON(op, 1+c.rng.IntN(4))
	default:
		c.viaJSON(op, 1)
	}
}

// revise refunds an earlier take or commit, or ends or extends a reservation or a permit.
func (c *Caller) revise() {
	i := pick(c.rng, []int{len(c.purchases) - 1, c.rng.IntN(len(c.purchases))})
	of := c.purchases[i]
	c.purchases = slices.Delete(c.purchases, i, i+1)
	op := &check.Op{Policy: of.Policy, Key: of.Key, Hold: of.Answer.Hold}
	switch k := c.rng.IntN(6); {
	case of.Kind == wire.Acquire && k == 0:
		op.Kind, op.TTLMS = wire.RenewPermit, 1+c.rng.Int64N(4000)
		c.purchases = append(c.purchases, of)
	case of.Kind == wire.Acquire:
		op.Kind = wire.ReleasePermit
	case of.Kind != wire.Reserve:
		op.Kind, op.Cost, op.Costs = wire.Refund, pick(c.rng, []int64{of.Cost, 1 + c.rng.Int64N(of.Cost)}), of.Costs
		op.Also, op.Receipt = of.Also, of.Answer.Receipt
		for i := 0; of.Kind == wire.Take && i < len(of.Also); i++ { // that of a commit has all parts
			op.Receipt += "." + of.Also[i].Answer.Receipt
		}
		if c.refundsAgain(of) {
			c.purchases = append(c.purchases, of)
		}
	case k == 0:
		op.Kind, op.TTLMS = wire.RenewReservation, 1+c.rng.Int64N(4000)
		c.purchases = append(c.purchases, of)
	case k == 1:
		op.Kind = wire.CancelReservation
	default:
		op.Kind, op.Cost = wire.CommitHold, c.rng.Int64N(pick(c.rng, []int64{of.Cost + 1, 30}))
	}
	c.sendBudgets(op)
	// A duplicate may repeat the expiry of its reservation, and the billing checker doesn't learn of that.
	if a := op.Answer; op.Kind == wire.CommitHold && op.Cost > 0 && a != nil && a.Receipt != "" && !a.Duplicate {
		commit := *op
		commit.Also = of.Also
		c.purchases = append(c.purchases, &commit)
	}
}

// correctTeam resets a team, or refunds it without a receipt.
func (c *Caller) correctTeam() {
	op := &check.Op{Kind: wire.Reset, Policy: team, Key: c.anyTag()}
	if c.rng.IntN(2) == 0 {
		op.Kind, op.Cost = wire.Refund, 1+c.rng.Int64N(20)
	}
	c.sendBudgets(op)
}

// topUp adds a grant to the key of a request. Many expire during the run.
func (c *Caller) topUp(of *check.Op) {
	g := &wire.Grant{ID: fmt.Sprint("g-", c.w.Journal.unique()), Amount: 1 + c.rng.Int64N(25)}
	if c.rng.IntN(2) == 0 {
		g.ExpiresAt = time.Now().Unix() + 1 + c.rng.Int64N(5)
	}
	op := check.Op{Kind: wire.AddCredits, Policy: of.Policy, Key: of.Key, Grant: g}
	c.grants = append(c.grants[max(0, len(c.grants)-4):], op)
	c.sendBudgets(&op)
}

// repeatOrVoid sends the id of an earlier grant again.
func (c *Caller) repeatOrVoid(op check.Op) {
	switch c.rng.IntN(5) {
	case 0:
		op.Grant = &wire.Grant{ID: op.Grant.ID, Amount: op.Grant.Amount + 1}
	case 1, 2:
		op.Kind, op.Grant = wire.VoidCredits, &wire.Grant{ID: op.Grant.ID}
	}
	c.sendBudgets(&op)
}
