package multibudget

import (
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/tokenmath"
)

// tightness says how much a budget holds its request back. The top of a response describes the tightest budget.
type tightness struct {
	enforcement     wire.Enforcement
	retryUS, waitUS uint64
	remaining, size int64 // size is 0 for credits, which have none
}

func (r *Result) tightness() tightness {
	if len(r.Limits) == 0 { // a client has allowed a take of a policy that it doesn't know
		return tightness{enforcement: wire.EnforceOff}
	}
	limit, v := &r.Set.Limits[r.BindingIndex], &r.Limits[r.BindingIndex]
	size := limit.Burst
	if limit.Credits && r.Credits > 0 {
		size = 0
	}
	return tightness{r.Set.Enforcement, v.RetryAfterUS, r.WaitUS, v.Remaining, size}
}

// exceeds reports whether t is tighter than u. Enforced budgets come first, then the longest wait, then the smallest
// share that is left, and then the fewest tokens.
func (t tightness) exceeds(u tightness) bool {
	switch {
	case t.enforcement != u.enforcement:
		return t.enforcement < u.enforcement
	case t.retryUS != u.retryUS:
		return t.retryUS > u.retryUS
	case t.waitUS != u.waitUS:
		return t.waitUS > u.waitUS
	case t.size == 0 || u.size == 0:
		return t.remaining < u.remaining
	case t.remaining < u.remaining:
		return !tokenmath.Tighter(u.remaining, u.size, t.remaining, t.size)
	}
	return tokenmath.Tighter(t.remaining, t.size, u.remaining, u.size)
}
