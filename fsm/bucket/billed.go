package bucket

import "github.com/rlstore/rlstore/internal/wire/formats"

// From format 5 on, a limit that a meter follows is billed. Its level is the allowance, and it is charged for all that
// the key is served, even if shadow mode or an overdraw has got that past a denial. What the level can't cover is
// left to package accounting, so it never holds more than the allowance has paid.

// IsBilled reports whether limit i is billed. i may be -1.
func (s *Set) IsBilled(i int) bool { return i >= 0 && s.Billed.Has(i) }

// isServedAnyway reports whether the caller goes ahead with an ask that is denied, and that counts as usage.
func (v View) isServedAnyway(ask *Ask) bool {
	reportsWork := ask.Overdraw && !ask.Rejects && !ask.MayReject
	return formats.Postings.In(v.Set.Format) && v.Set.Records() && (v.Set.Shadow || reportsWork)
}

// chargeBilled charges only the billed limits.
func (b *Bucket) chargeBilled(p Price, mayOwe bool) {
	for i := range b.Set.Limits {
		switch n := p.ForLimit(b.Set, i); {
		case !b.Set.Billed.Has(i):
		case mayOwe:
			b.overdrawLimit(i, n)
		default:
			b.cover(i, n)
		}
	}
}

// cover charges limit i as many of some tokens as it and its credits have.
func (b *Bucket) cover(i int, tokens int64) {
	if b.DrawsOnCredits(i) {
		b.Spend(min(tokens, max(0, b.Left(i))))
	} else {
		b.ChargeAllowance(i, tokens)
	}
}

// ChargeAllowance charges limit i as many of some tokens as its level has, and returns how many.
func (b *Bucket) ChargeAllowance(i int, tokens int64) int64 {
	l, level := &b.Set.Limits[i], &b.Levels[i]
	tokens = min(tokens, max(0, l.Left(level, b.At.Timestamp)))
	if tokens > 0 {
		l.Charge(level, b.At, tokens, 0)
	}
	return tokens
}

// Borrow charges limit i up to a debt of one burst. It returns how many tokens that was, and how many of them are a debt.
func (b *Bucket) Borrow(i int, tokens int64) (charged, owed int64) {
	charged = b.chargeCapped(i, tokens)
	return charged, min(charged, max(0, -b.Left(i)))
}

// noteDebt is called before limit i gets tokens back.
func (b *Bucket) noteDebt(i int) {
	b.DebtFell = b.DebtFell || b.Set.Billed.Has(i) && b.Levels[i].Tokens < 0
}

// IsOfCurrentWindow reports whether a time of day belongs to the window that limit i counts now.
func (b *Bucket) IsOfCurrentWindow(i int, wall int64) bool {
	l := &b.Set.Limits[i]
	return !l.Algorithm.Traits().Calendar || wall >= l.Calendar().Start(b.At.Wall) && !b.Levels[i].IsBeforeMove(wall)
}

// HasMovedDay reports whether an edit has cut short the window of one of b's levels.
func (b *Bucket) HasMovedDay() bool {
	for i := range b.Set.Limits {
		if b.Levels[i].HasMoves() {
			return true
		}
	}
	return false
}

// HasMovedOn reports whether a take that waits has taken the level of limit i on to a later window. What the current one had
// left is then no longer in the level.
func (b *Bucket) HasMovedOn(i int) bool {
	level := &b.Levels[i]
	return level.Waiting && level.Tokens < 0 && b.Set.Limits[i].Algorithm.Traits().Calendar
}

// LastWindow returns how many windows from now the debt of limit i ends, and how much it uses of that window. The limit must
// have windows. Without a debt, both are 0.
func (b *Bucket) LastWindow(i int) (ahead, used int64) {
	debt, burst := -b.Levels[i].Tokens, max(1, b.Set.Limits[i].Burst)
	if debt <= 0 {
		return 0, 0
	}
	whole := (debt - 1) / burst
	return whole + 1, debt - whole*burst
}

// ChargesAtOnce reports whether a take that waits is charged to the current window of limit i all the same. Such a limit
// never lends.
func (s *Set) ChargesAtOnce(i int) bool {
	return i >= 0 && (i == s.CreditLimit || s.neverDenies(i))
}

// neverDenies reports whether limit i is in shadow mode, or has overage.
func (s *Set) neverDenies(i int) bool { return (s.ShadowLimits | s.Overage).Has(i) }
