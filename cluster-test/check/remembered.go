package check

import (
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// isRemembered reports whether a client or a node has answered op with a cached denial.
func (op *Op) isRemembered() bool {
	return op.Outcome == Done && op.Answer.Source == api.SourceRemembered
}

// isPlainTake reports whether op is a take without options, which is all that a cached denial may answer.
func (op *Op) isPlainTake() bool {
	hasOptions := op.MaxWaitMS != 0 || op.Overdraw || op.Priority || op.Costs != nil
	isAlone := op.Also == nil && op.Atomic == 0
	return op.Kind == wire.Take && op.RequestID == "" && isAlone && !hasOptions
}

// checkRemembered checks that each cached denial repeats a denial of the same take in a log, and that neither its wait
// nor the policy's remember_denials has ended.
func (c *checker) checkRemembered() {
	denials := map[position]*place{}
	for _, p := range c.places {
		if p.Op.Kind == wire.Take && p.Answer != nil && !p.Answer.Allowed {
			denials[positionOf(&p.Commit)] = p
		}
	}
	for _, op := range c.History.Ops {
		if !op.isRemembered() {
			continue
		}
		p := denials[op.position()]
		switch {
		case op.Answer.Allowed || !op.isPlainTake():
			c.add(WrongSource, "%s was answered from the cache, which may only deny takes without options", op)
		case p == nil || p.Op.Set.Policy != op.Policy || p.Op.Key != op.Key || p.Op.Price() != op.price():
			c.add(WrongPlace, "%s repeats the denial at %s, but no log denies the same take there", op, op.position())
		default:
			lasts := min(c.catalog.LongestRemembering(op.Policy), time.Duration(p.Answer.RetryAfterMS)*time.Millisecond)
			if age := time.Duration(op.Call - p.late); lasts == 0 || age > lasts+c.Slack {
				c.add(StaleDenial, "%s repeats the %s after %v, but that may be cached for only %v", op, p, age, lasts)
			}
		}
	}
}
