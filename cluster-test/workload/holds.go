package workload

import (
	"github.com/rlstore/rlstore/cluster-test/check"
	"github.com/rlstore/rlstore/internal/wire"
)

// held is a reservation, a permit or a lease of a caller. It may have ended.
type held struct {
	kind        wire.Kind // reserve, acquire or lease
	policy, key string
	id          []byte
	cost        int64 // for a lease, the tokens granted
}

// hold makes a reservation or a permit, or uses an earlier one. It uses the Go client, HTTP or a
// binary batch.
func (c *Caller) hold() {
	if len(c.holds) > 0 && c.rng.IntN(2) == 0 {
		h := c.holds[0]
		if c.rng.IntN(10) < 7 { // otherwise, use it again later
			c.holds = c.holds[1:]
		}
		c.act(h)
		return
	}
	op := c.newOp(wire.Reserve)
	op.Cost, op.CancelOnExpiry = 1+c.rng.Int64N(5), c.rng.IntN(2) == 0
	if c.rng.IntN(2) == 0 {
		op.Kind, op.CancelOnExpiry = wire.Acquire, false
		if c.rng.IntN(6) > 0 {
			op.Policy = "jobs"
		}
	}
	op.TTLMS = 1 + c.rng.Int64N(4000)
	if c.rng.IntN(8) == 0 {
		op.TTLMS = 24 * 3600 * 1000
	}
	way := c.rng.IntN(3)
	if way > 0 && c.rng.IntN(8) == 0 {
		op.TTLMS = 0 // the default, which binary batches don't have
	}
	switch {
	case way == 0:
		c.holdByBatch(op)
	case way == 1:
		if op.Kind == wire.Acquire {
			op.Cost = 1 // the Go client's default
		}
		c.viaClient(op)
	case op.RequestID == "":
		c.viaJSON(op, 1)
	default:
		c.viaJSON(op, 1+c.rng.IntN(4))
	}
	if a := op.Answer; a != nil && a.Hold != nil && c.rng.IntN(6) > 0 { // otherwise, it expires
		c.holds = append(c.holds, held{op.Kind, op.Policy, op.Key, a.Hold, op.Cost})
	}
}

// holdByBatch chooses the id itself, sometimes one that is already used.
func (c *Caller) holdByBatch(op *check.Op) {
	op.Hold, op.RequestID = c.newHoldID(op.Key), ""
	if n := len(c.holds); n > 0 && c.holds[n-1].key == op.Key && c.rng.IntN(2) == 0 {
		op.Hold = c.holds[n-1].id
	}
	c.viaBinary(op, wire.Session{})
}

// act settles or extends a reservation, or renews or releases a permit.
func (c *Caller) act(h held) {
	op := &check.Op{Policy: h.policy, Key: h.key, Hold: h.id}
	op.Kind, op.Cost = wire.CommitHold, c.rng.Int64N(2*h.cost+2)
	k := c.rng.IntN(4)
	switch {
	case h.kind == wire.Acquire && k < 2:
		op.Kind, op.Cost, op.TTLMS = wire.RenewPermit, 0, 1+c.rng.Int64N(4000)
	case h.kind == wire.Acquire:
		op.Kind, op.Cost = wire.ReleasePermit, 0
	case c.rng.IntN(4) == 0:
		op.Kind, op.Cost, op.TTLMS = wire.RenewReservation, 0, 1+c.rng.Int64N(4000)
	case k == 0:
		op.Kind, op.Cost = wire.CancelReservation, 0
	case k == 1: // possibly more than the bucket may owe
		op.Cost = c.rng.Int64N(200)
	}
	if op.Kind == wire.RenewPermit || op.Kind == wire.RenewReservation {
		c.holds = append(c.holds, h)
	}
	if c.rng.IntN(2) == 0 && c.cl.CanSend(op) {
		c.viaClient(op)
	} else {
		c.viaJSON(op, 1+c.rng.IntN(3)) // the hold's id makes retries safe
	}
}

// lease gets a lease, ends one, or reports tokens that were spent without one. It sends a binary
// batch without a session, once.
func (c *Caller) lease() {
	op := c.newOp(wire.Lease)
	switch k := c.rng.IntN(10); {
	case k < 4 && len(c.leases) > 0:
		l := c.leases[0]
		c.leases = c.leases[1:]
		op.Policy, op.Key, op.Hold = l.policy, l.key, l.id
		op.Kind, op.Cost = wire.CommitHold, c.rng.Int64N(l.cost+2)
		if k == 0 {
			op.Kind, op.Cost = wire.CancelReservation, 0
		}
	case k < 9:
		op.Hold, op.TTLMS, op.Need = c.newHoldID(op.Key), 1+c.rng.Int64N(4000), 1+c.rng.Int64N(op.Cost)
	default:
		op.Kind = wire.Sync
		op.Cost--
		if op.Cost%2 == 1 {
			op.Costs = map[string]int64{"only": op.Cost / 2, "a": 0}
		}
	}
	c.viaBinary(op, wire.Session{})
	if a := op.Answer; a != nil && a.Granted > 0 {
		c.leases = append(c.leases, held{op.Kind, op.Policy, op.Key, op.Hold, a.Granted})
	}
}

func (c *Caller) newHoldID(key string) []byte {
	random := c.random()
	id := wire.NewHoldID(key, [14]byte(random[:]))
	return id[:]
}
