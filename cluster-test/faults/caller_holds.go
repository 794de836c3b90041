package main

import (
	"fmt"
	"time"

	"github.com/rlstore/rlstore/cluster-test/check"
)

// held is a reservation or a permit of the caller.
type held struct {
	policy, key string
	id          []byte
	cost        int64
	isPermit    bool
}

// maxHolds is how many holds a caller can have.
const maxHolds = 4

// hold makes a reservation or a permit, or uses the oldest one.
func (c *caller) hold() {
	if n := len(c.holds); n >= maxHolds || n > 0 && c.rng.IntN(2) == 0 {
		h := c.holds[0]
		c.holds = c.holds[1:]
		if c.rng.IntN(8) > 0 { // otherwise, it expires
			c.act(h)
		}
		return
	}
	p := c.plan.Holds[c.rng.IntN(len(c.plan.Holds))]
	op := check.Op{Kind: check.Reserve, Policy: p.Name, Key: fmt.Sprintf("hold-%d", c.rng.IntN(c.plan.Keys)), Cost: 1 + c.rng.Int64N(20)}
	if p.Limits[0].Max > 0 {
		op.Kind, op.Cost = check.Acquire, 1
	}
	if c.rng.IntN(4) > 0 {
		op.TTLMS = 200 + c.rng.Int64N(6000)
	}
	op.CancelOnExpiry = op.Kind == check.Reserve && c.rng.IntN(2) == 0
	var a *check.Answer
	switch c.rng.IntN(4) {
	case 0:
		a = c.viaHTTP(op, 1, time.Second)
	case 1:
		op.RequestID = c.newRequestID()
		a = c.viaHTTP(op, 1+c.rng.IntN(6), time.Second)
	default:
		a = c.viaClient(op)
	}
	if a != nil && a.Hold != nil {
		c.holds = append(c.holds, held{op.Policy, op.Key, a.Hold, op.Cost, op.Kind == check.Acquire})
	}
}

// act settles a reservation, or renews or releases a permit, sometimes twice.
func (c *caller) act(h held) {
	op := check.Op{Policy: h.policy, Key: h.key, Hold: h.id}
	switch {
	case !h.isPermit && c.rng.IntN(3) == 0:
		op.Kind = check.Cancel
	case !h.isPermit:
		op.Kind, op.Cost = check.Commit, c.rng.Int64N(2*h.cost)
	case c.rng.IntN(2) == 0:
		op.Kind, op.TTLMS = check.Renew, 200+c.rng.Int64N(4000)
		c.holds = append(c.holds, h)
	default:
		op.Kind = check.Release
	}
	for range 1 + c.rng.IntN(8)/7 {
		switch {
		case !h.isPermit && c.rng.IntN(2) == 0:
			c.viaClient(op)
		case op.Kind == check.Renew:
			c.viaHTTP(op, 1, time.Second) // each attempt extends the time
		default:
			c.viaHTTP(op, 1+c.rng.IntN(4), time.Second)
		}
	}
}
