package fsm

import "github.com/rlstore/rlstore/api"

// bucket is the state of one policy for one key, unpacked, as of at.
//
// If an operation brings other limits than the bucket has, the policy has been edited. Then:
//
//   - The set with the higher revision decides, and is in the reply. So a node with an old
//     copy of the catalog can't bring back old limits.
//   - Limits are matched by name. The old limit is first advanced to now. Then the new limit
//     starts fresh, minus the tokens that count as used. For a token bucket and a fixed
//     window, that is the burst minus the tokens left. For a sliding window, it is what was
//     used in the current window and charged to the next one, plus the weight of the previous
//     window, rounded up.
//   - This may leave a debt, which is paid at the new rate before anything passes. The debt
//     is not limited, so nobody gains tokens by editing a policy back and forth. The fraction
//     of a token is converted to the new period and rounded down. A window goes on if its
//     algorithm, period and zone are the same.
//   - A new limit starts fresh. A removed one is forgotten.
//   - The result is stored only if the operation changes the bucket. A peek, a denied take
//     and a refund to a full bucket don't.
type bucket struct {
	set    *set
	at     moment           // in a record only its cluster time
	levels [maxLimits]level // the first len(set.limits) count

	// The live permits, the next to expire first. Only if set.concurrency. It aliases the
	// machine's holds.
	permits []*holdNode

	// The leases that count, usually none, the next to expire first. See lease_math.go.
	//
	// Invariant between operations: clamp would change nothing.
	leases       []*holdNode
	leasedTokens int64 // their sum
}

// fresh makes b a new bucket.
func (b *bucket) fresh(s *set, at moment) {
	b.set, b.at, b.leases, b.leasedTokens = s, at, nil, 0
	for i := range s.limits {
		b.levels[i] = s.limits[i].fresh(at)
	}
}

// advance brings b to at, which is not earlier than b.at.
func (b *bucket) advance(at moment) {
	for i := range b.set.limits {
		b.set.limits[i].advance(&b.levels[i], b.at.now, at, b.leasedTokens)
	}
	b.at = at
	if b.leasedTokens != 0 {
		b.clamp()
	}
}

// isFresh reports whether b decides like a new bucket at the moment at, unless it has holds.
func (b *bucket) isFresh(at moment) bool {
	for i := range b.set.limits {
		if !b.set.limits[i].isFresh(b.levels[i], b.at.now, at) {
			return false
		}
	}
	return true
}

// adopt changes the limits of a bucket to those of s, by the rules above. The bucket is
// advanced to now.
func (b *bucket) adopt(s *set) {
	if b.set == s || b.set.revision > s.revision {
		return
	}
	old := *b
	for i := range s.limits {
		b.levels[i] = old.edited(s, i)
	}
	b.set = s
	if b.leasedTokens != 0 {
		b.clamp()
	}
}

// edited returns the level of limit i of s after an edit of b's limits to those of s.
func (b *bucket) edited(s *set, i int) level {
	if j := b.set.indexOf(s.names[i]); j >= 0 {
		return b.set.limits[j].edit(b.levels[j], b.at, &s.limits[i])
	}
	return s.limits[i].fresh(b.at)
}

// passes reports whether every limit has cost tokens.
func (b *bucket) passes(cost price) bool {
	for i := range b.set.limits {
		if n := cost.needs(b.set, i); n > 0 && b.set.limits[i].left(b.levels[i], b.at.now) < n {
			return false
		}
	}
	return true
}

// charge takes cost tokens from every limit, for a caller that acts after wait. It returns
// false if a limit can't lend that much. Then b is invalid.
func (b *bucket) charge(cost price, wait uint64) bool {
	ok := true
	for i := range b.set.limits {
		l, v := &b.set.limits[i], &b.levels[i]
		if n := cost.of(b.set, i); n > 0 {
			ok = l.charge(v, b.at, n, wait) && ok
		}
	}
	return ok
}

// borrow charges a take that may wait for up to maxWait milliseconds, into debt if necessary.
// It returns how long the take must wait, in nanoseconds. If ok is false, the take is denied,
// and b is unchanged.
func (b *bucket) borrow(cost price, maxWait int64) (wait uint64, ok bool) {
	wait = b.wait(cost)
	if wait > uint64(maxWait)*1_000_000 || wait > 0 && !b.lends(cost) {
		return wait, false
	}
	before := b.levels
	if ok = b.charge(cost, wait); !ok {
		b.levels = before
	}
	return wait, ok
}

// wait returns the nanoseconds until a take of cost passes.
func (b *bucket) wait(cost price) (longest uint64) {
	for i := range b.set.limits {
		longest = max(longest, b.limitWait(i, cost.of(b.set, i)))
	}
	return longest
}

// retryAfter returns the nanoseconds until a denied take should be retried. That is wait minus maxWait (in
// milliseconds), or later if a limit can't lend yet. wait is b.wait(cost).
func (b *bucket) retryAfter(wait uint64, cost price, maxWait int64) uint64 {
	then := b.at.now + wait
	if maxWait == 0 || wait > maxWall || then < wait || !b.lends(cost) {
		return wait
	}
	at := wait - min(wait, uint64(maxWait)*1_000_000)
	for i := range b.set.limits {
		if l := &b.set.limits[i]; l.algorithm == api.SlidingWindow && then >= l.per { // it lends one window ahead
			begins := (then/l.per - 1) * l.per
			at = max(at, begins-min(begins, b.at.now))
		}
	}
	switch {
	case at == 0: // the debt is as large as a level can store
		return wait
	case b.leasedTokens != 0: // only token buckets lend then, and always
		return at
	}
	c := *b
	c.advance(b.at.to(b.at.now + at))
	if _, ok := c.borrow(cost, maxWait); !ok {
		return wait
	}
	return at
}

// take applies a take and describes the bucket in res. It reports whether b has changed.
func (b *bucket) take(op *api.Op, res *api.Result) (changed bool, e opError) {
	res.Status = api.StatusAllowed
	cost := priceOf(op)
	switch tooHigh := cost.tooHigh(b.set); {
	case b.set.off:
		b.describe(res, 0)
		return false, opError{}
	case b.set.concurrency:
		return false, permitRequired(b.set)
	case op.Overdraw && !b.passes(cost):
		b.overdraw(cost)
		b.deny(res, price{min(op.Cost, b.set.minBurst), op.Costs}, 0)
		return true, opError{}
	case tooHigh.code != "" && !b.set.shadow:
		return false, tooHigh
	case tooHigh.code != "": // no wait would help, so res has none
		res.Shadowed = true
		b.describe(res, 0)
		return false, opError{}
	}
	wait, ok := uint64(0), b.passes(cost) && b.charge(cost, 0)
	if !ok && op.MaxWait != 0 {
		wait, ok = b.borrow(cost, op.MaxWait)
	}
	if ok {
		res.Wait = micros(wait)
		b.describe(res, 0)
		return true, opError{}
	}
	b.deny(res, cost, op.MaxWait)
	return false, opError{}
}

// deny denies a take. In shadow mode, it only marks it.
func (b *bucket) deny(res *api.Result, cost price, maxWait int64) {
	res.Shadowed = b.set.shadow
	if !res.Shadowed {
		res.Status = api.StatusDenied
	}
	b.describeDenial(res, cost, maxWait)
}

// overdraw charges a denied take to each limit, up to a debt of one burst. A fixed window stops at zero, so
// that the next one starts full.
func (b *bucket) overdraw(cost price) {
	for i := range b.set.limits {
		l, v := &b.set.limits[i], &b.levels[i]
		most := l.credit(*v, b.at.now)
		if l.algorithm == api.FixedWindow {
			most = max(0, v.tokens)
		}
		l.charge(v, b.at, min(cost.of(b.set, i), most), 0)
	}
}

// peek describes the bucket in res, for a take of op.Cost.
func (b *bucket) peek(op *api.Op, res *api.Result) opError {
	res.Status = api.StatusState
	switch {
	case op.Cost > b.set.minBurst && !b.set.shadow && !b.set.off:
		return exceeds(op.Cost, b.set.minBurst, b.set)
	case op.Cost > b.set.minBurst: // the take would pass
		b.describe(res, 0)
	case op.Cost > 0 && !b.passes(flat(op.Cost)):
		b.describeDenial(res, flat(op.Cost), 0)
	default:
		b.describe(res, max(1, op.Cost))
	}
	return opError{}
}

// refund gives cost tokens back to every limit, and describes the bucket in res. It returns
// false if every limit was full.
func (b *bucket) refund(res *api.Result, cost price) (changed bool) {
	var given [maxLimits]int64
	for i := range b.set.limits {
		l, v := &b.set.limits[i], &b.levels[i]
		given[i] = l.refund(v, cost.of(b.set, i))
		if b.leasedTokens != 0 {
			given[i] -= l.clamp(v, b.leasedTokens)
		}
		changed = changed || given[i] > 0
	}
	b.describe(res, 1)
	res.Refunded = given[res.Binding]
	return changed
}

// giveBack undoes a part of what h has charged to limit i, as far as it still counts; see
// limit.giveBack. It returns how much the limit took back.
func (b *bucket) giveBack(i int, tokens int64, h *hold) (given int64) {
	l, j := &b.set.limits[i], h.set.indexOf(b.set.names[i])
	if j < 0 {
		return 0
	}
	given = l.giveBack(&b.levels[i], b.at, tokens, &h.set.limits[j], h.createdAt)
	if b.leasedTokens != 0 {
		given -= l.clamp(&b.levels[i], b.leasedTokens)
	}
	return given
}

// credit returns how many tokens can be charged to all limits, into debt. Concurrency limits
// don't count.
func (b *bucket) credit() int64 {
	least := int64(api.MaxCost)
	for i := range b.set.limits {
		if l := &b.set.limits[i]; l.algorithm != api.Concurrency {
			least = min(least, l.credit(b.levels[i], b.at.now))
		}
	}
	return least
}

// describe writes the values of every limit to res. The binding limit is the one with the
// fewest tokens relative to its burst, the first one if several have as few. RetryAfter is
// the wait for a take of next tokens. It is 0 if next is 0, which is for a take that passed.
func (b *bucket) describe(res *api.Result, next int64) {
	res.Limits = res.Limits[:0]
	var least int64 // tokens left of the binding limit
	for i := range b.set.limits {
		l := &b.set.limits[i]
		v := b.levels[i]
		left := l.left(v, b.at.now)
		retry, reset := l.wait(v, b.at, next), l.untilFresh(v, b.at)
		if b.leasedTokens != 0 {
			retry, reset = b.limitWait(i, next), b.untilFresh(i)
		}
		res.Limits = append(res.Limits, api.LimitValues{
			Remaining:  max(0, left),
			RetryAfter: micros(retry),
			ResetAfter: micros(reset),
		})
		if i == 0 || api.Tighter(left, l.burst, least, b.set.limits[res.Binding].burst) {
			res.Binding, least = i, left
		}
	}
	if b.set.concurrency {
		b.describePermits(res)
	}
}

// describeDenial describes the bucket for a denied take of cost that may wait for up to maxWait
// milliseconds. The binding limit is the one with the longest wait.
func (b *bucket) describeDenial(res *api.Result, cost price, maxWait int64) {
	b.describe(res, 0)
	var longest uint64
	for i := range b.set.limits {
		w := b.limitWait(i, min(cost.needs(b.set, i), b.set.limits[i].burst))
		if w > longest {
			longest, res.Binding = w, i
		}
		if w != never {
			w -= min(w, uint64(maxWait)*1_000_000)
		}
		res.Limits[i].RetryAfter = micros(w)
	}
	if maxWait != 0 {
		res.Limits[res.Binding].RetryAfter = micros(b.retryAfter(longest, cost, maxWait))
	}
}
