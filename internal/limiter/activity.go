package limiter

import (
	"iter"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/activity"
	"github.com/rlstore/rlstore/internal/wire"
)

// Traffic returns the counts of takes that this node's callers have requested.
func (l *Limiter) Traffic() *activity.Traffic { return &l.traffic }

// Top returns this node's busiest keys and callers. by is [api.TopDenied] or [api.TopTaken].
func (l *Limiter) Top(by string) activity.TopPart {
	p := l.top.Read(l.clock.Now(), by)
	for i, k := range p.Keys {
		if set, ok := l.catalog.Policy(k.Policy); ok {
			p.Keys[i].Unit = set.ForKey(k.Key).UsageLimit().Unit
		}
	}
	return p
}

// CountRejected counts a request that the node rejected because its caller is over quota.
func (l *Limiter) CountRejected(c api.Caller) {
	l.top.AddCaller(l.clock.Now(), c, activity.Tally{Rejected: 1})
}

// decisions iterates over the takes, reservations and permits of b, for [activity.Top].
func decisions(b *wire.Batch, reply []byte) iter.Seq[api.TopKey] {
	return func(yield func(api.TopKey) bool) {
		for res := range results(b, reply) {
			if !isNewDecision(&res.Result) {
				continue
			}
			d := api.TopKey{Policy: displayName(res.set.Policy), Key: res.op.Key}
			if res.Status == wire.StatusDenied || res.Shadowed {
				d.Denied = 1
			} else {
				d.Taken = uint64(res.op.Costs.Of(res.set.UsageLimit().Name, res.op.Cost))
			}
			if !yield(d) {
				return
			}
		}
	}
}

// recordDenials records the denials in a reply. During a flood, it records only how many there were. counts is
// indexed by limit set and result.
func (l *Limiter) recordDenials(now time.Time, caller api.Caller, b *wire.Batch, reply []byte,
	sets []wire.LimitSet, counts [][len(resultNames)]int) {
	if l.denials.Admit(wire.CallerID(caller), b.N) {
		l.denials.Add(now, denials(b, reply))
		return
	}
	for i, c := range counts {
		if n := c[resultDenied] + c[resultShadowed]; n > 0 {
			l.denials.AddUnrecorded(now, displayName(sets[i].Policy), uint64(n))
		}
	}
}

// denials iterates over the denied and shadowed operations of b. Each is only valid until the next one.
func denials(b *wire.Batch, reply []byte) iter.Seq[*api.Denial] {
	return func(yield func(*api.Denial) bool) {
		var d api.Denial
		for res := range results(b, reply) {
			denied := res.Status == wire.StatusDenied || res.Shadowed && res.Status != wire.StatusLeased
			if res.Duplicate || !denied {
				continue
			}
			d.Policy, d.Key, d.Shadowed, d.Commit = displayName(res.set.Policy), res.op.Key, res.Shadowed, res.Commit
			limit := &res.set.Limits[res.Binding]
			d.LimitName, d.Limit, d.Remaining = limit.Name, limit.Burst, res.Limits[res.Binding].Remaining
			d.Cost = res.op.Costs.Of(d.LimitName, res.op.Cost)
			if !yield(&d) {
				return
			}
		}
	}
}

// decodeUnlessReplayed decodes a reply for observers such as metrics. It returns an empty reply if the reply
// is malformed, or if a shard replayed it for a session's retry.
func decodeUnlessReplayed(reply []byte) *wire.Reply {
	r, err := wire.DecodeReply(reply)
	if err != nil || r.Replayed {
		return new(wire.Reply)
	}
	return r
}

// opResult is an operation with its result.
type opResult struct {
	op wire.Op
	wire.Result
	set *wire.LimitSet // nil if the result has no limits
}

// results iterates over the operations of b and their results, unless the reply was replayed. It stops at a
// malformed result. Each value is only valid until the next one.
func results(b *wire.Batch, reply []byte) iter.Seq[*opResult] {
	return func(yield func(*opResult) bool) {
		r := decodeUnlessReplayed(reply)
		var res opResult
		for _, res.op = range b.All() {
			if ok, _ := r.Next(&res.Result); !ok {
				return
			}
			res.set = nil
			if res.Status.HasLimits() {
				res.set = &r.Sets[res.Set]
			}
			if !yield(&res) {
				return
			}
		}
	}
}

// isNewDecision reports whether res allows or denies something for the first time.
func isNewDecision(res *wire.Result) bool {
	decides := res.Status == wire.StatusDenied || res.Status == wire.StatusAllowed || res.Status == wire.StatusHeld
	return decides && !res.Duplicate
}
