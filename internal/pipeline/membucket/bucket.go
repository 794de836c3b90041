package membucket

import (
	"slices"
	"sync"
	"time"

	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
	"github.com/rlstore/rlstore/internal/wire/tokenmath"
)

// bucket holds the limits of a policy for one key in this process, for soft mode and for the "local" fallback.
//
// Takes spend from the allowance in its fast path. When that is empty or old, the next take refills the levels,
// subtracts what was spent, and puts all their tokens into a new allowance. Refilling comes first, so an allowance
// never admits more than the levels would.
type bucket struct {
	source wire.Source // wire.FromSoft or wire.FromLocal
	fast   *fastPath
	entry  *entry // of a soft bucket

	mu         sync.Mutex
	state      *BucketState
	refilledAt instant // when levels were last refilled
	levels     []level // one per limit in state.Set; they include the tokens in the allowance
	spent      unsynced
	step       int64 // see [wire.Windows]; 0 unless the bucket is soft and its key has meters
	used       bool  // there was a take since the last sync
}

// allowanceLifetime bounds the time between two refills. That limits the error from refilling before charging.
const allowanceLifetime = 10 * time.Millisecond

// newBucket returns a full bucket.
func newBucket(source wire.Source, fast *fastPath, state *BucketState, now instant) *bucket {
	levels := make([]level, len(state.Set.Limits))
	b := &bucket{source: source, fast: fast, state: state, refilledAt: now, levels: levels}
	for i := range b.levels {
		b.levels[i] = level{tokens: state.Set.Limits[i].Burst}
	}
	return b
}

// setStep says whether the key of a soft bucket has meters, and how they divide time.
func (b *bucket) setStep(now instant, step int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if step != b.step {
		b.advance(now)
		b.step = step
	}
}

func (b *bucket) hasMeters() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.step != 0
}

// timeOfDay returns the cluster's time of day, or 0 if the key has no meters. b.mu is held.
func (b *bucket) timeOfDay(now instant) int64 {
	if b.step == 0 {
		return 0
	}
	return b.entry.table.clusterClock.timeOfDay(now)
}

// windowStart returns the time of day at which the current window of level i began, or 0 if that is unknown or doesn't
// matter. b.mu is held.
func (b *bucket) windowStart(now instant, i int) int64 {
	if start := b.levels[i].windowStart; start != 0 && b.step != 0 && isFixedWindow(&b.state.Set.Limits[i]) {
		return b.timeOfDay(now) - int64(now.sub(start))
	}
	return 0
}

// receiptsAt returns the receipts for takes at a time of day, or nil if that is 0. b.mu is held.
func (b *bucket) receiptsAt(at int64) *receipts {
	if at == 0 {
		return nil
	}
	charge := wire.Charge{Source: b.source, Charged: true, Recorded: true, At: at}
	return &receipts{charge: charge, policy: b.state.Set.Policy, key: b.entry.key}
}

// spend records a take that has no allowance, and returns its receipts. b.mu is held.
func (b *bucket) spend(now instant, cost int64) *receipts {
	at := b.timeOfDay(now)
	b.spent.add(spending{cost, at, at}, b.step)
	b.used = true
	return b.receiptsAt(at)
}

// take decides a take that the fast path could not.
func (b *bucket) take(now instant, cost int64) Decision { return b.takeAtMost(now, cost, api.MaxCost) }

// takeAtMost is like take, but leaves later takes to the fast path only until all together have cost most tokens.
func (b *bucket) takeAtMost(now instant, cost, most int64) (d Decision) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.fast.take(now, cost, &d) {
		return d
	}
	if cost > b.state.minBurst {
		return Decision{Verdict: Undecided} // the cluster explains why a cost is too high
	}
	b.used = true
	b.advance(now)
	if denial := b.deny(now, cost); denial != nil {
		d = denial.decision(now, cost)
		d.guessed = b.guessesDenial(now, cost)
		return d
	}
	return b.newAllowance(now, cost, max(cost, most))
}

// decide decides a take or a peek without the cluster, so a take may also wait here.
func (b *bucket) decide(now instant, op *wire.Op) Decision {
	if op.Kind == wire.Peek {
		return b.peek(now, op.Cost)
	}
	return b.waitIfDenied(now, op, b.take(now, op.Cost))
}

// waitIfDenied overturns the denial in d if the bucket will have the take's tokens within op.MaxWaitMS. It charges
// them now, so later takes wait longer.
func (b *bucket) waitIfDenied(now instant, op *wire.Op, d Decision) Decision {
	if d.Verdict != Denied || op.MaxWaitMS == 0 {
		return d
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	if op.Cost > b.state.minBurst {
		return d
	}
	b.advance(now)
	wait, binding := b.timeUntil(now, op.Cost) // other takes may have arrived since d was decided
	if wait > wire.SpanOfMillis(op.MaxWaitMS) {
		return d
	}
	for i := range b.levels {
		b.levels[i].chargeAfter(&b.state.Set.Limits[i], now, wait.Duration(), op.Cost)
	}
	l, v := &b.state.Set.Limits[binding], &b.levels[binding]
	return Decision{
		Verdict: Allowed, Source: b.source, Binding: binding, LastState: b.state, Remaining: max(0, v.tokens),
		ResetAfter: v.timeUntil(l, now, l.Burst), Wait: wait.Duration(), receipts: b.spend(now, op.Cost),
	}
}

// overdraw decides a take, and charges it even if it is denied.
func (b *bucket) overdraw(now instant, cost int64) Decision {
	b.lockAt(now)
	defer b.mu.Unlock()
	fitting := min(cost, b.state.minBurst)
	if wait, _ := b.timeUntil(now, fitting); wait == 0 && fitting == cost {
		b.used = true
		return b.newAllowance(now, cost, api.MaxCost)
	}
	for i := range b.levels {
		b.levels[i].charge(&b.state.Set.Limits[i], now, cost)
	}
	d := b.describe(now, fitting)
	d.Verdict, d.receipts = Denied, b.spend(now, cost)
	return d
}

// peek is like take, but spends nothing.
func (b *bucket) peek(now instant, cost int64) Decision {
	b.mu.Lock()
	defer b.mu.Unlock()
	cost = max(1, cost)
	if cost > b.state.minBurst {
		return Decision{Verdict: Undecided}
	}
	b.advance(now)
	return b.describe(now, cost)
}

// describe returns what a take would get, without spending anything. Call advance first.
func (b *bucket) describe(now instant, cost int64) Decision {
	defer b.advance(now) // empties the fast path, so that the next take counts as a use
	if d := b.deny(now, cost); d != nil {
		return d.decision(now, cost)
	}
	return b.newAllowance(now, 0, 0)
}

// lockAt locks b.mu, and brings the levels up to date.
func (b *bucket) lockAt(now instant) {
	b.mu.Lock()
	b.advance(now)
}

// advance closes the allowance, refills the levels, and subtracts what was spent. b.mu is held.
func (b *bucket) advance(now instant) {
	now = max(now, b.refilledAt)
	var spent, at int64
	if a := b.fast.allowance.Swap(nil); a != nil {
		if spent = a.close(); a.receipts != nil {
			at = a.receipts.charge.At
		}
	}
	b.fast.denial.Store(nil)
	allEnded := true
	for i := range b.levels {
		l, v := &b.state.Set.Limits[i], &b.levels[i]
		ended := isFixedWindow(l) && v.windowEnd != 0 && now >= v.windowEnd
		allEnded = allEnded && ended
		if ended || l.Algorithm == wire.FirstUseWindow { // an allowance ends with its window, and may have begun it
			v.charge(l, b.refilledAt, spent)
			v.advance(l, b.refilledAt, now)
		} else {
			v.advance(l, b.refilledAt, now)
			v.charge(l, now, spent)
		}
	}
	b.refilledAt = now
	b.spent.add(spending{spent, at, at}, b.step)
	b.used = b.used || spent > 0
	if allEnded { // without its time, a sync would charge them to the new window
		b.spent = slices.DeleteFunc(b.spent, func(s spending) bool { return s.last == 0 })
	}
}

// untilWindowEnds returns the time until the first of the fixed windows ends.
func (b *bucket) untilWindowEnds(now instant) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	left := forever
	for i, v := range b.levels {
		if l := &b.state.Set.Limits[i]; isFixedWindow(l) && v.windowEnd > now {
			left = min(left, v.windowEnd.sub(now))
		} else if l.Algorithm == wire.FirstUseWindow { // it may begin at any moment
			left = min(left, l.Window())
		}
	}
	return left
}

// guessesDenial reports whether a sliding window may have got back the tokens that a take lacks. b.mu is held.
func (b *bucket) guessesDenial(now instant, cost int64) bool {
	for i, v := range b.levels {
		l := &b.state.Set.Limits[i]
		if isSliding(l) && v.tokens < cost && (cost > 1 || now >= v.deniedUntil) {
			return true
		}
	}
	return false
}

// beginsWindow reports whether the takes from the current allowance begin a first-use window.
func (b *bucket) beginsWindow() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i, v := range b.levels {
		if b.state.Set.Limits[i].Algorithm == wire.FirstUseWindow && v.windowEnd == 0 {
			return true
		}
	}
	return false
}

// timeUntil returns the time until all levels have cost tokens, and the limit that needs the longest.
func (b *bucket) timeUntil(now instant, cost int64) (wait wire.Span, binding int) {
	for i := range b.levels {
		if w := b.levels[i].timeUntil(&b.state.Set.Limits[i], now, cost); w > wait {
			wait, binding = w, i
		}
	}
	return wait, binding
}

// deny remembers and returns the denial of a take. It returns nil if there are enough tokens.
// Call advance first: there must be no allowance, so that the next allowed take ends the denial.
func (b *bucket) deny(now instant, cost int64) *denial {
	wait, binding := b.timeUntil(now, cost)
	if wait == 0 {
		return nil
	}
	d := b.newDenial(now, cost, binding, wait)
	if !b.guessesDenial(now, cost) {
		b.fast.denial.Store(d)
	}
	return d
}

func (b *bucket) newDenial(now instant, cost int64, binding int, wait wire.Span) *denial {
	l, v := &b.state.Set.Limits[binding], &b.levels[binding]
	return &denial{
		source: b.source, minCost: cost, maxCost: cost, binding: binding, state: b.state,
		left:     min(max(0, v.tokens), cost-1),
		receipts: forNothingIf(b.step != 0, b.source),
		retryAt:  countdown{now, wait}, resetAt: countdown{now, max(wait, v.timeUntil(l, now, l.Burst))},
		until: now.add(min(wait.Duration(), allowanceLifetime)), // not longer, so that the next sync notices the demand
	}
}

// newAllowance puts up to most tokens of the levels into a new allowance, and spends cost tokens from it. Call
// advance first. There must be enough tokens.
func (b *bucket) newAllowance(now instant, cost, most int64) (d Decision) {
	a := &allowance{source: b.source, state: b.state, granted: most, until: now.add(allowanceLifetime)}
	a.binding = b.tightest()
	for i := range b.levels {
		v := &b.levels[i]
		a.granted = min(a.granted, v.tokens)
		if v.windowEnd != 0 {
			a.until = min(a.until, v.windowEnd)
		}
	}
	if at := b.timeOfDay(now); at != 0 { // all its tokens must belong to the same window
		a.receipts, a.until = b.receiptsAt(at), min(a.until, now.add(time.Duration(b.step-at%b.step)))
	}
	l, v := &b.state.Set.Limits[a.binding], &b.levels[a.binding]
	a.otherTokens.Store(v.tokens - a.granted)
	a.perToken = timePerToken(l)
	switch {
	case !isWindow(l):
		a.resetAt = countdown{now, v.timeUntil(l, now, l.Burst)}
	case v.windowEnd != 0:
		a.resetAt = countdown{now, wire.SpanOf(v.windowEnd.sub(now))}
	default:
		a.resetAt = countdown{now, wire.SpanOf(l.Window())}
	}
	left := a.granted - cost
	a.tokens.Store(left)
	b.fast.allowance.Store(a)
	a.allow(now, left, &d)
	return d
}

// tightest returns the limit with the fewest tokens, relative to its burst.
func (b *bucket) tightest() (j int) {
	l := b.state.Set.Limits
	for i := range b.levels {
		if tokenmath.Tighter(b.levels[i].tokens, l[i].Burst, b.levels[j].tokens, l[j].Burst) {
			j = i
		}
	}
	return j
}

func (b *bucket) isFull(now instant) bool {
	return !slices.ContainsFunc(b.currentState(now).Values, func(v wire.LimitValues) bool { return v.ResetAfterUS > 0 })
}

// currentState describes the bucket as the cluster would.
func (b *bucket) currentState(now instant) *BucketState {
	b.lockAt(now)
	defer b.mu.Unlock()
	state := &BucketState{Set: b.state.Set, Commit: b.state.Commit, minBurst: b.state.minBurst}
	for i := range b.levels {
		state.Values = append(state.Values, b.levels[i].values(&b.state.Set.Limits[i], now))
	}
	return state
}

// update sets the levels from the cluster's response, which describes the cluster's bucket at some time
// between asked and now. Tokens spent here that the cluster does not know of are subtracted.
//
// The true level is at least what the cluster said, and at most that plus the refill since
// asked. If the local level is in that range, update keeps it: it is exact if nobody else spends,
// however slow the cluster is.
func (b *bucket) update(now, asked instant, state *BucketState) { b.adopt(now, asked, asked, state) }

// adopt is like update, but the cluster's level may lack the refill since an earlier time than asked.
func (b *bucket) adopt(now, asked, since instant, state *BucketState) {
	b.lockAt(now)
	defer b.mu.Unlock()
	oldLimits, oldLevels := b.state.Set.Limits, b.levels
	edited := !slices.Equal(oldLimits, state.Set.Limits)
	if edited {
		b.levels = make([]level, len(state.Set.Limits))
	}
	b.state = state
	for i := range b.levels {
		l, v := &state.Set.Limits[i], &b.levels[i]
		local := *v
		reset := capped(wire.SpanOfMicros(state.Values[i].ResetAfterUS))
		if isFixedWindow(l) && reset > 0 && asked.add(reset) <= local.windowStart { // it is about the window before
			continue
		}
		owed := min(b.spent.since(b.windowStart(now, i)), owedByName(l.Name, oldLimits, oldLevels, b.spent.since(0)))
		v.setTo(l, now, state.Values[i])
		v.charge(l, now, owed)
		v.forgiven = b.spent.since(0) - owed
		if isFixedWindow(l) && reset > 0 && asked.add(reset) <= local.windowEnd { // callers may have been told this end
			v.windowEnd = min(v.windowEnd, local.windowEnd)
		}
		if !edited && !isWindow(l) && v.less(local) {
			v.refill(l, now.sub(since))
			if local.less(*v) {
				*v = local
			}
		}
	}
}

// refund returns tokens that were spent here: those of the take with charge c, or of the current window if c is nil.
// The verdict is Undecided if they were already reported to the cluster.
func (b *bucket) refund(now instant, tokens int64, c *wire.Charge) Decision {
	b.lockAt(now)
	defer b.mu.Unlock()
	if !b.spent.undo(tokens, c, b.timeOfDay(now), b.step) {
		return Decision{Verdict: Undecided}
	}
	given := make([]int64, len(b.levels))
	for i := range b.levels {
		if c == nil || c.At >= b.windowStart(now, i) { // a later window gets nothing
			given[i] = b.levels[i].refund(&b.state.Set.Limits[i], tokens)
		}
	}
	d := b.describe(now, 1)
	d.Verdict, d.Refunded = Allowed, given[d.Binding]
	return d
}

// keepsHalf reports whether each level would still have half its burst after a take.
func (b *bucket) keepsHalf(now instant, cost int64) bool {
	b.lockAt(now)
	defer b.mu.Unlock()
	for i, v := range b.levels {
		if v.tokens-cost < b.state.Set.Limits[i].Burst/2 {
			return false
		}
	}
	return true
}

// lower charges tokens that no sync must report.
func (b *bucket) lower(now instant, tokens int64) {
	b.lockAt(now)
	defer b.mu.Unlock()
	for i := range b.levels {
		b.levels[i].charge(&b.state.Set.Limits[i], now, tokens)
	}
}

// keepFromCluster leaves up to so many of the oldest tokens out of the next sync. It returns how many.
func (b *bucket) keepFromCluster(now instant, tokens int64) (kept int64) {
	b.lockAt(now)
	defer b.mu.Unlock()
	kept = min(tokens, b.spent.since(0))
	for len(b.spent) > 0 && b.spent[0].tokens <= tokens {
		tokens -= b.spent[0].tokens
		b.spent = b.spent[1:]
	}
	if len(b.spent) > 0 {
		b.spent[0].tokens -= tokens
	}
	return kept
}

// capAt lowers the levels to what the cluster has left, in an answer that may or may not include the last sync.
func (b *bucket) capAt(now instant, state *BucketState) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !slices.Equal(b.state.Set.Limits, state.Set.Limits) {
		return
	}
	b.advance(now)
	for i := range b.levels {
		l, v := &state.Set.Limits[i], &b.levels[i]
		owed := min(b.spent.since(b.windowStart(now, i)), v.owed(l, b.spent.since(0)))
		v.charge(l, now, max(0, v.tokens+owed-state.Values[i].Remaining))
		v.forgiven = b.spent.since(0) - owed
	}
}

// maxFlush bounds the operations of a sync after a long outage.
const maxFlush = 256

// flushSpent returns the oldest spent tokens, which the caller charges in the cluster, and whether
// there was a take since the last call.
func (b *bucket) flushSpent(now instant) (spent unsynced, used bool) {
	b.lockAt(now)
	defer b.mu.Unlock()
	n := min(len(b.spent), maxFlush)
	spent, used = b.spent[:n:n], b.used
	b.spent = b.spent[n:]
	b.used = len(b.spent) > 0
	return spent, used
}

// restoreSpent undoes flushSpent for tokens that the cluster has not charged.
func (b *bucket) restoreSpent(failed unsynced) {
	if len(failed) == 0 {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, s := range b.spent {
		failed.add(s, b.step)
	}
	b.spent, b.used = failed, true
}
