package bucket

import (
	"github.com/rlstore/rlstore/api"
	"github.com/rlstore/rlstore/internal/wire"
)

// View is a bucket as one operation sees it.
type View struct {
	*Bucket
	Priority   bool   // it may use the headroom
	IsShared   bool   // its token buckets are charged at once: it is an overflow bucket, or a further budget that is not paused
	BlockedFor uint64 // nanoseconds for which its key is denied in any case, by a block or an override
	PausedFor  uint64 // nanoseconds for which nothing of its key may go ahead
}

// Ask is what a take, a reservation or a permit wants of a bucket.
type Ask struct {
	Price     Price
	MaxWaitMS int64
	Turn      *Turn // if the take needn't find its own
	Overdraw  bool  // see wire.Op
	Rejects   bool  // likewise
	MayReject bool  // its sender is too old to say whether it serves a denied overdraw

	// PermitExpires is the timestamp until which it counts against a concurrency limit. If it is 0, it can't count,
	// and such a limit rejects it.
	PermitExpires uint64

	// The takes of an atomic batch must not exceed a burst together. So there, these are the costs of the earlier takes.
	InBatch                bool
	Earlier, EarlierInPool int64
}

// Begin makes ask one without options. That is faster than assigning a literal, which would be built on the stack.
func (ask *Ask) Begin(p Price) {
	*ask = Ask{}
	ask.Price = p
}

// Outcome is the kind of a verdict. In shadow mode, the caller goes ahead whatever it is.
type Outcome uint8

// The values of [Outcome].
const (
	Exempt    Outcome = iota // the limits are off, so nothing is charged
	Passed                   // it is charged, and may have to wait
	Denied                   // nothing is charged
	Overdrawn                // it is denied, but charged as far as the limits allow
	TooCostly                // it exceeds a burst, which is a problem unless the set is in shadow mode
)

// Verdict is the decision on an [Ask].
type Verdict struct {
	Outcome Outcome
	Unpaid  LimitMask // if it has passed: the shadow limits that can't pay
	Price   Price
	Wait    uint64     // if it has passed: nanoseconds
	Skipped wire.Costs // if it has got a turn; see [algorithm.Limit.ChargeTurn]
	Due     int64      // if it is charged: what the allowance of the limit with credits doesn't cover

	IsServed     bool // the caller may go ahead, so the billed limits are charged whatever the outcome
	MayFallShort bool // a limit may be charged less than the price

	turn          *Turn     // see Ask
	mayOwe        bool      // it is an overdraw
	exhausted     LimitMask // if it is charged despite a denial: as of before that
	maxWaitMS     int64     // that the wait after a denial allows for
	permitExpires uint64
}

// Judge decides what a take, a reservation or a permit gets, and writes that to verdict. It changes nothing in the bucket.
func (v View) Judge(ask *Ask, verdict *Verdict) *api.Problem {
	problem := v.judge(ask, verdict)
	switch verdict.Outcome {
	case Passed:
		verdict.MayFallShort = (verdict.Unpaid|v.Set.Overage)&v.Set.Billed != 0
	case Overdrawn:
		verdict.MayFallShort = true
	case Denied, TooCostly:
		if !v.isServedAnyway(ask) {
			return nil
		}
		verdict.MayFallShort, verdict.mayOwe = true, ask.Overdraw && !ask.Rejects
		if verdict.Outcome == Denied {
			verdict.exhausted = v.exhausted(ask.Price)
		}
	default:
		return problem
	}
	verdict.IsServed, verdict.Due = true, v.beyondAllowance(ask.Price)
	return nil
}

// judge finds the outcome.
func (v View) judge(ask *Ask, verdict *Verdict) *api.Problem {
	s, p := v.Set, ask.Price
	*verdict = Verdict{}
	verdict.Price = p
	if s.Off {
		return nil
	}
	if s.NeedsPermit && !s.Denies && ask.PermitExpires == 0 {
		return s.errPermitRequired()
	}
	if ask.Overdraw && !v.Allows(p) {
		v.judgeOverdraw(ask, verdict)
		return nil
	}
	if e := v.excess(ask); e.exists() {
		if !s.Shadow {
			return s.errExceedsBurst(e)
		}
		verdict.Outcome, verdict.maxWaitMS = TooCostly, ask.MaxWaitMS
		return nil
	}
	if v.BlockedFor > 0 { // waiting for tokens wouldn't help
		verdict.Outcome = Denied
		return nil
	}

	wait, passes := uint64(0), v.Allows(p)
	switch {
	case ask.Turn != nil:
		wait, passes, verdict.turn = ask.Turn.Wait, true, ask.Turn
	case ask.MaxWaitMS == 0:
	case !passes:
		wait, passes = v.canBorrow(p, ask.MaxWaitMS)
	case s.LongWindows > 0 && v.exactWait(p) > 0: // it waits for merged tokens if it can, but they never deny it
		if exact, ok := v.canBorrow(p, ask.MaxWaitMS); ok {
			wait = exact
		}
	}
	if !passes {
		verdict.Outcome, verdict.maxWaitMS = Denied, ask.MaxWaitMS
		return nil
	}
	verdict.Outcome, verdict.Wait, verdict.Unpaid = Passed, wait, v.unpaid(p)
	verdict.permitExpires = ask.PermitExpires
	return nil
}

// judgeOverdraw decides an overdraw that doesn't fit.
func (v View) judgeOverdraw(ask *Ask, verdict *Verdict) {
	chargeWouldHarm := v.Set.HasReceipts() || v.Set.headroom != nil
	if v.BlockedFor > 0 || ask.Rejects && chargeWouldHarm {
		verdict.Outcome = Denied
		return
	}
	verdict.Outcome, verdict.exhausted = Overdrawn, v.exhausted(ask.Price)
}

// excess says whether no wait would let ask pass.
func (v View) excess(ask *Ask) excess {
	s := v.Set
	if !ask.InBatch {
		return ask.Price.excess(s, v.Priority)
	}
	if e := excessOf(ask.EarlierInPool+ask.Price.Cost, s.poolBurst); s.Pooled && e.exists() {
		return e
	}
	return Uniform(ask.Earlier+ask.Price.Cost).excess(s, v.Priority)
}

// Allows reports whether every enforced limit can pay p now, and the key is neither blocked nor paused.
func (v View) Allows(p Price) bool {
	for i := range v.Set.Limits {
		n := p.required(v.Set, i)
		if n > 0 && v.left(i) < n && !v.Set.neverDenies(i) {
			return false
		}
	}
	return v.BlockedFor == 0 && v.PausedFor == 0
}

// Apply charges what a verdict says, and reports whether that has changed the bucket. If the verdict may fall short, it
// sets charged to what each limit was charged, unless that is nil.
func (v View) Apply(verdict *Verdict, charged *PerLimit) (changed bool) {
	switch {
	case !verdict.IsServed:
		return false
	case verdict.MayFallShort && charged != nil:
		v.Measure(charged, func() { v.apply(verdict) })
	default:
		v.apply(verdict)
	}
	if v.Priority && v.Set.IsBilled(v.Set.CreditLimit) {
		v.Credits.WithPriority += verdict.Price.ForCredits(v.Set)
	}
	return true
}

func (v View) apply(verdict *Verdict) {
	switch passed := verdict.Outcome == Passed; { // Judge has made sure that the charges succeed
	case passed && verdict.Wait > 0:
		v.chargeTurn(verdict)
	case passed:
		v.charge(verdict.Price, 0, nil)
		if v.Set.NeedsPermit {
			v.countPermit(verdict.permitExpires)
		}
	case verdict.Outcome == Overdrawn:
		for i := range v.Set.Limits {
			v.overdrawLimit(i, verdict.Price.ForLimit(v.Set, i))
		}
	default:
		v.chargeBilled(verdict.Price, verdict.mayOwe)
	}
}

// Assume charges a denied take as if it had waited for its tokens, so that the waits of later takes include it. The
// bucket must not be stored afterwards.
func (v View) Assume(p Price) { v.charge(p, v.wait(p), nil) }

// AssumeHold is like Assume for a reservation or a permit, which doesn't wait.
func (v View) AssumeHold(ask *Ask) {
	v.charge(ask.Price, 0, nil)
	v.countPermit(ask.PermitExpires)
}

// charge deducts price p from the limits, for a caller that acts after wait. It returns
// false if a limit can't lend that much, in which case the bucket is invalid. Unless skipped is nil, it gets what each limit has
// skipped for the turn.
func (v View) charge(p Price, wait uint64, skipped *PerLimit) bool {
	ok := true
	for i := range v.Set.Limits {
		l, level := &v.Set.Limits[i], &v.Levels[i]
		switch n := p.ForLimit(v.Set, i); {
		case n == 0:
		case v.Set.Billed.Has(i) && v.Set.neverDenies(i):
			v.cover(i, n)
		case v.DrawsOnCredits(i):
			v.Spend(n)
		case wait > 0 && v.Set.FollowsTurns(i) && (!v.IsShared || l.Algorithm.Traits().Window):
			lost, lent := l.ChargeTurn(level, v.At, n, wait)
			ok = ok && lent
			if skipped != nil {
				skipped[i] = lost
			}
		case !v.Set.IsShadow(i):
			ok = l.Charge(level, v.At, n, wait) && ok
		case v.left(i) >= n:
			l.Charge(level, v.At, n, 0)
		}
	}
	return ok
}

func (b *Bucket) overdrawLimit(i int, tokens int64) {
	switch {
	case b.Set.Overage.Has(i):
		b.cover(i, tokens)
	case b.DrawsOnCredits(i):
		b.Spend(tokens)
	default:
		b.Set.Limits[i].Overdraw(&b.Levels[i], b.At, tokens, b.queuedFor(i))
	}
}

// Peek describes the bucket in res, for a take of op.Cost.
func (v View) Peek(op *Op, res *Result) *api.Problem {
	res.Status = wire.StatusState
	if op.Cost == 0 {
		v.DescribePeek(op, res, 1)
		return nil
	}
	switch e := op.Price().excess(v.Set, v.Priority); {
	case e.exists() && v.Set.Enforced():
		return v.Set.errExceedsBurst(e)
	case e.exists(): // the take would pass
		v.DescribeState(res)
	case !v.Allows(Uniform(op.Cost)):
		v.DescribeDenial(res, Uniform(op.Cost), 0)
	default:
		v.DescribeForCost(res, op.Cost)
	}
	return nil
}

// Sync charges tokens that a caller has already spent from memory, and describes the bucket in res. It reports whether
// the bucket has changed, and then sets charged as [Bucket.MeasureForAccounting] does.
func (v View) Sync(op *Op, res *Result, charged *PerLimit) (changed bool, _ *api.Problem) {
	s := v.Set
	if !s.Off && (s.NeedsPermit || s.Pooled) {
		return false, s.errNotFromMemory()
	}
	changed = op.Cost > 0 && !s.Off
	if changed {
		v.MeasureForAccounting(charged, func() { v.chargeSpent(op.Price(), op.SpentAt) })
	}
	res.Status = wire.StatusState
	v.DescribeForCost(res, 1)
	return changed, nil
}
